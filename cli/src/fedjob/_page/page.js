"use strict";
// Values of a job are hostile: they only become text nodes and numbers, never markup.

const PAUSE = 1.5;  // seconds between two reads
const TAB = crypto.randomUUID();
const SHOWN_ROUNDS = 100;
const MOST_CHARTS = 6;
const COLORS = ["#2f86d6", "#e0803a", "#3a9d5d", "#b65fc2", "#c94f5d", "#7c8b2b", "#3aa0a8", "#8c6bd1"];
const SVG = "http://www.w3.org/2000/svg";
const jobs = [];  // {data, rounds, isShown, error}
let chosen = 0;
let isServed = true;  // false once the server has ended, or while it does not answer
let listError = "";

const $ = (id) => document.getElementById(id);
const number = (value) => (value === null || value === undefined ? "–" : Number(value.toPrecision(3)).toString());
const clock = (seconds) => new Date(seconds * 1000).toLocaleTimeString();
const span = (seconds) => (seconds < 90 ? `${number(seconds)} s` : seconds < 5400 ? `${Math.round(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`);
const size = (bytes) => (bytes < 1e6 ? `${(bytes / 1e3).toFixed(1)} kB` : bytes < 1e9 ? `${(bytes / 1e6).toFixed(1)} MB` : `${(bytes / 1e9).toFixed(2)} GB`);

function element(name, text, attributes = {}) {
  const made = document.createElement(name);
  if (text !== undefined) made.textContent = text;
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  return made;
}

function drawn(name, attributes, text) {
  const made = document.createElementNS(SVG, name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  if (text !== undefined) made.textContent = text;
  return made;
}

// Changing the page. A node that is replaced or moved loses the selection and the keyboard's focus, so nodes stay.

/** Give a node these children, and keep those that it has alike. `data-key` identifies one whose position may change. */
function update(target, children) {
  const keyed = (nodes) => new Map(nodes.map((node, position) => [`${node.nodeName} ${node.dataset?.key ?? `#${position}`}`, node]));
  const [present, wanted] = [keyed([...target.childNodes]), keyed(children)];
  for (const [key, node] of present) if (!wanted.has(key)) node.remove();
  let next = target.firstChild;
  for (const [key, node] of wanted) {
    const kept = present.get(key);
    if (kept) adjust(kept, node);
    if (kept === next) next = next.nextSibling;
    else target.insertBefore(kept ?? node, next);
  }
}

/** Make a node equal to another of its kind. */
function adjust(kept, wanted) {
  if (kept.isEqualNode(wanted)) return;
  if (kept instanceof Text) {
    let same = 0;  // a selection within the unchanged beginning stays
    while (same < kept.length && kept.data[same] === wanted.data[same]) same += 1;
    kept.replaceData(same, kept.length, wanted.data.slice(same));
    return;
  }
  for (const name of kept.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) kept.removeAttribute(name);  // the reader sets `open`
  }
  for (const { name, value } of wanted.attributes) if (kept.getAttribute(name) !== value) kept.setAttribute(name, value);
  update(kept, [...wanted.childNodes]);
}

function write(target, text) {
  update(target, [new Text(text)]);
  target.hidden = !text;
}

/** Fill a table. A row is identified by its entry of `keys`, or else by its position. */
function table(target, columns, rows, keys = []) {
  const head = element("tr");
  head.append(...columns.map((column) => element("th", column, { scope: "col" })));
  const body = rows.map((cells, position) => {
    const row = element("tr", undefined, { "data-key": keys[position] ?? position });
    row.append(...cells.map((cell) => (cell instanceof Node ? cell : element("td", cell))));
    return row;
  });
  update(target, [head, ...body]);
}

/** Show text with its `commands` as code, to select with one click. */
function withCommands(target, text) {
  const parts = text.split("`");
  update(target, parts.map((part, index) => (index % 2 ? element("code", part) : new Text(part))));
  target.hidden = !text;
}

function dot(color) {
  const made = drawn("svg", { class: "dot", viewBox: "0 0 10 10", "aria-hidden": "true" });
  made.append(drawn("circle", { cx: 5, cy: 5, r: 5, fill: color }));
  return made;
}

// Curves

/** Return about `count` multiples of 1, 2 or 5 times a power of ten that enclose a range. */
function ticks(low, high, count, least = 0) {
  if (!Number.isFinite(2 * (high - low)) || Math.max(-low, high) > 1e300) return [0, 1];  // such values have no picture
  const rough = Math.max(((high - low) || Math.abs(high) || 1) / count, Math.abs(high) * 1e-4, least, 1e-300);
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * [1, 2, 5, 10, 20].find((factor) => factor * power >= rough);
  let [first, last] = [Math.floor(low / step + 1e-9), Math.ceil(high / step - 1e-9)];
  if (first >= last) [first, last] = [first - 1, first + 1];
  return Array.from({ length: last - first + 1 }, (_, index) => Number(((first + index) * step).toPrecision(12)));
}

function chart(metric, lines) {
  const width = Math.max(200, Math.min(480, $("charts").clientWidth - 20));  // on a phone, the text must not shrink
  const [height, left, right, bottom, top] = [220, 58, 16, 34, 8];
  const points = lines.flatMap((line) => line.points);
  const values = [...points.map((point) => point[1]), ...lines.flatMap((line) => line.band.flatMap((part) => part.slice(1)))];
  const levels = ticks(Math.min(...values), Math.max(...values), 5);
  const [low, high] = [levels[0], levels.at(-1)];
  const last = Math.max(1, ...points.map((point) => point[0]));
  const x = (round) => left + (round / last) * (width - left - right);
  const y = (value) => height - bottom - ((value - low) / (high - low)) * (height - bottom - top);
  const newest = lines.map((line) => [line.name, number(line.points.at(-1)?.[1])].filter(Boolean).join(": "));
  const image = drawn("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": `${metric} by round, now ${newest.join(", ")}` });
  for (const value of levels) {
    image.append(drawn("line", { class: "grid", x1: left, x2: width - right, y1: y(value), y2: y(value) }));
    const isLong = String(value).length > 8;
    image.append(drawn("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, isLong ? value.toExponential() : value));
  }
  for (const round of ticks(0, last, 6, 1).filter((tick) => tick <= last)) {
    image.append(drawn("text", { x: x(round), y: height - bottom + 15, "text-anchor": "middle" }, round));
  }
  image.append(drawn("text", { x: x(last / 2), y: height - 3, "text-anchor": "middle" }, "round"));
  for (const line of lines) {
    if (line.band.length > 1) {
      const upper = line.band.map(([round, , most]) => `${x(round)},${y(most)}`);
      const lower = line.band.map(([round, least]) => `${x(round)},${y(least)}`).reverse();
      const area = drawn("polygon", { points: [...upper, ...lower].join(" "), fill: line.color, "fill-opacity": 0.15 });
      area.append(drawn("title", {}, "lowest to highest client"));
      image.append(area);
    }
    const path = line.points.map(([round, value]) => `${x(round)},${y(value)}`).join(" ");
    image.append(drawn("polyline", { points: path, fill: "none", stroke: line.color, "stroke-width": 2 }));
    if (line.points.length === 1) image.append(drawn("circle", { cx: x(line.points[0][0]), cy: y(line.points[0][1]), r: 3, fill: line.color }));
  }
  const figure = element("figure", undefined, { "data-key": metric });
  const caption = element("figcaption");
  caption.append(element("b", metric), ...lines.map((line, index) => {
    const value = element("span", newest[index]);
    if (line.name) value.prepend(dot(line.color));
    return value;
  }));
  figure.append(caption, image);
  return figure;
}

/** Return at most 500 of the values, evenly chosen, with the last one. */
const thinned = (values) => {
  const step = Math.ceil(values.length / 500);
  return values.filter((_, index) => index % step === 0 || index === values.length - 1);
};

const own = (values, name) => (Object.hasOwn(values, name) ? values[name] : undefined);

/** Return the curves by title. Each reads a round's value, with the lowest and highest client's if they are known. */
function curves(rows) {
  const objective = jobs[chosen].data.objective?.metric;
  const names = (part) => [...new Set(rows.flatMap((row) => Object.keys(row[part])))];
  const evaluated = (name) => [name, (row) => [own(row.metrics, name), ...(own(row.range, name) ?? [])]];
  const trained = (name) => [`training ${name.replace(/^train(ing)?[_/]/, "")}`, (row) => own(row.training, name) ?? []];
  const inTraining = names("training");
  return new Map([
    ...names("metrics").filter((name) => name === objective).map(evaluated),
    ...inTraining.filter((name) => /^(train(ing)?[_/])?loss$/.test(name)).map(trained),
    ...names("metrics").map(evaluated),
    ...inTraining.map(trained),
  ]);
}

function charts() {
  const shown = jobs.map((job, index) => ({ ...job, color: COLORS[index % COLORS.length] })).filter((job) => job.isShown && job.data.uid);
  const made = [...curves(shown.flatMap((job) => job.rounds))].slice(0, MOST_CHARTS).map(([title, read]) => {
    const lines = shown.map((job) => {
      const found = thinned(job.rounds.map((row) => [row.round, ...read(row)]).filter(([, value]) => value !== undefined));
      const band = shown.length > 1 ? [] : found.filter((point) => point.length > 2).map(([round, , least, most]) => [round, least, most]);
      return { name: jobs.length > 1 ? job.data.target : "", color: job.color, points: found, band };
    });
    return chart(title, lines);
  });
  update($("charts"), made);
  $("legend").hidden = !made.length;
}

// The chosen job

/** Show the state of a job. If it cannot be read, only an end that was seen before is still known. */
function heading({ data, error }) {
  const isKnown = (isServed && !error) || ["Complete", "Failed", "Interrupted"].includes(data.state);
  const round = data.state === "Running" ? `, round ${Math.min(data.committed + 1, data.total ?? Infinity)}${data.total ? ` of ${data.total}` : ""}` : "";
  const state = isKnown ? data.state : "No connection";
  document.title = `${data.name}: ${state}`;
  write($("title"), `${jobs.length > 1 ? data.target : data.name}: ${state}${isKnown ? round : ""}`);
  write($("cause"), isKnown ? data.cause : `The state of the job is unknown. When it was last read, it had committed round ${data.committed}.`);
  withCommands($("remedy"), isKnown ? data.remedy : "");
  withCommands($("ended"), isServed ? "" : `This page is not served any more. To see the job again: \`fedjob open ${data.target}\``);
  return isKnown;
}

function show() {
  const problems = [listError, ...jobs.map((job) => job.error)];
  if (jobs[chosen]?.data.problem) problems.push(`The rounds cannot be read: ${jobs[chosen].data.problem}`);
  write($("problem"), problems.filter(Boolean).join("\n"));
  if (!jobs[chosen]?.data.uid) chosen = Math.max(0, jobs.findIndex((job) => job.data.uid));
  if (!jobs[chosen]?.data.uid) {
    write($("title"), isServed ? "No job can be read" : "No connection");
    withCommands($("ended"), isServed ? "" : "This page is not served any more. To see the job: `fedjob open`");
    return;
  }
  const { data, rounds } = jobs[chosen];
  const isKnown = heading(jobs[chosen]);
  choices();
  withCommands($("warnings"), data.warnings.map((line) => `Warning: ${line}`).join("\n"));
  $("progress").hidden = !data.total;  // a study ends when it has its results
  $("progress").max = data.total ?? 1;
  $("progress").value = data.committed;
  facts(data, isKnown);
  steps(isKnown ? data.progress : null);
  charts();
  clients(data);
  failures(data.failures);
  const hasBudget = rounds.some((row) => row.epsilon);
  const newest = rounds.slice(-SHOWN_ROUNDS).reverse();
  table($("rounds"), ["round", "time", "seconds", "updates", "examples", "bytes", ...(hasBudget ? ["epsilon"] : []), "metrics", "notes"], newest.map((row) => [
    `${row.round}${row.best ? " ★" : ""}`, clock(row.at), number(row.seconds), `${row.updates}/${row.participants}`, row.examples ?? "–", size(row.bytes),
    ...(hasBudget ? [row.epsilon ?? "–"] : []),
    Object.entries(row.metrics).map(([name, value]) => `${name} ${number(value)}`).join(", "),
    element("td", [row.missing.length ? `no update from ${row.missing.join(", ")}` : "", row.refused ? `${row.refused} refused` : "", ...row.judged].filter(Boolean).join("; "), { class: "text" }),
  ]), newest.map((row) => row.round));
  $("disrupted").hidden = !data.incidents.length;
  update($("incidents"), data.incidents.toReversed().map((moment) => {
    const line = element("li", undefined, { "data-key": `${moment.at} ${moment.text}` });
    line.append(element("time", clock(moment.at)), element("span", moment.text, { class: "bad" }));
    return line;
  }));
  table($("settings"), ["field", "value"], Object.entries(data.settings).map(([name, value]) => [name, element("td", setting(value), { class: "text" })]));
}

function facts(data, isKnown) {
  const found = { clients: data.summary.clients, hosts: data.hosts, GPUs: data.summary.gpus, metric: data.summary.metric, privacy: data.privacy };
  if (isKnown && data.seconds_left !== null) found["time left"] = `about ${span(data.seconds_left)}`;
  const fact = (key, ...parts) => {
    const made = element("div", undefined, { "data-key": key });
    made.append(...parts);
    return made;
  };
  const listed = Object.entries(found).filter(([, value]) => value).map(([name, value]) => fact(name, element("dt", name), element("dd", value)));
  if (isServed) {
    for (const [name, round] of Object.entries(data.models)) {
      listed.push(fact(name, element("a", `${name} model (round ${round})`, { href: `jobs/${chosen}/models/${name}`, download: "" })));
    }
    if (data.state === "Complete") listed.push(fact("report", element("a", "report", { href: `jobs/${chosen}/report` })));
  }
  if (data.result) {
    const digest = element("dd");
    digest.append(element("code", data.result.digest));
    listed.push(fact("digest", element("dt", `digest of round ${data.result.round}`), digest));
  }
  update($("facts"), listed);
}

/** Show the clients that train in a long round. */
function steps(progress) {
  $("working").hidden = !progress;
  if (!progress) return;
  const share = progress.pending > progress.clients.length ? `, for ${progress.clients.length} of the ${progress.pending} clients that have not reported` : "";
  write($("working-title"), `Round ${progress.round}`);
  write($("observed"), `As of ${clock(progress.at)}${share}.`);
  table($("steps"), ["client", "state", "device", "progress", "loss"], progress.clients.map((client) => {
    const position = element("td", client.position || "–");
    const [value, max] = client.step ? [client.step, client.steps] : [client.epoch, client.epochs];
    if (max) position.prepend(element("progress", undefined, { value, max, "aria-hidden": "true" }));
    return [client.name, client.state.toLowerCase(), client.device?.toUpperCase() ?? "–", position, number(client.loss)];
  }), progress.clients.map((client) => client.client));
}

function clients(data) {
  const lost = new Set(data.lost);
  const { population } = data;
  const summary = `${population.all} clients: ${population.trained} have trained, ${population.lost} are lost. `
    + `The table has ${data.clients.length}: those with problems, then those with the latest reports.`;
  write($("population"), population.all > data.clients.length ? summary : "");
  table($("clients"), ["client", "problem", "last report", "took", "updates", "sent", "examples", "metrics in training"], data.clients.map((client) => [
    client.name,
    element("td", lost.has(client.client) ? "lost" : client.problem ?? "", { class: "text bad" }),
    client.at ? `round ${client.round}, ${clock(client.at)}` : "none",
    client.seconds ? span(client.seconds) : "–", client.reports, size(client.bytes), client.examples ?? "–",
    data.hides_clients ? "private" : Object.entries(client.metrics ?? {}).map(([name, value]) => `${name} ${number(value)}`).join(", "),
  ]), data.clients.map((client) => client.client));
}

function failures(found) {
  $("failed").hidden = !found.length;
  update($("failures"), found.toReversed().map((failure) => {
    const block = element("details", undefined, { "data-key": `${failure.at} ${failure.client}` });
    block.append(element("summary", `client ${failure.client}, round ${failure.round}: ${failure.reason}: ${failure.message}`));
    block.append(element("pre", failure.traceback || "no traceback"));
    return block;
  }));
}

// Several jobs

const readable = () => jobs.filter((job) => job.data.uid);
const setting = (value) => (typeof value === "string" ? value : JSON.stringify(value) ?? "–");

function choices() {
  if (jobs.length < 2) return;
  const fields = differing();
  const known = readable();
  table($("differences"), ["field", ...known.map((job) => job.data.target)], fields.map((name) => [name, ...known.map((job) => setting(job.data.settings[name]))]));
  $("jobs").hidden = $("compared").hidden = false;
  update($("jobs"), known.map((job) => {
    const index = jobs.indexOf(job);
    const label = element("label", undefined, { "data-key": index });
    const box = element("input", undefined, { type: "checkbox" });
    box.checked = job.isShown;
    box.addEventListener("change", () => { job.isShown = box.checked; if (box.checked) chosen = index; show(); });
    const set = fields.filter((name) => !["–", "{}"].includes(setting(job.data.settings[name]))).slice(0, 3);
    const differences = set.map((name) => `${shortName(name, fields)}: ${setting(job.data.settings[name])}`).join(", ");
    label.append(box, dot(COLORS[index % COLORS.length]), new Text(job.data.target + (differences && ` (${differences})`)));
    return label;
  }));
}

/** Return the fields in which the jobs differ. */
function differing() {
  const known = readable();
  const names = [...new Set(known.flatMap((job) => Object.keys(job.data.settings)))];
  return names.filter((name) => new Set(known.map((job) => JSON.stringify(job.data.settings[name]))).size > 1);
}

/** Name a field by its last word, unless another has that too. `model.name` is the model. */
function shortName(field, fields) {
  const lastWord = (path) => path.replace(/\.name$/, "").split(".").at(-1);
  return fields.some((other) => other !== field && lastWord(other) === lastWord(field)) ? field : lastWord(field);
}

// Reading

/** Return a JSON document; null if the server does not answer. */
async function get(path) {
  const response = await fetch(path, { signal: AbortSignal.timeout(120_000) }).catch(() => null);
  const document = await response?.json().catch(() => null);
  isServed = Boolean(document);
  if (document && !response.ok) throw new Error(document.error);
  return document;
}

async function read(index) {
  const job = jobs[index] ??= { rounds: [], isShown: true, data: { uid: "" } };
  try {
    const data = await get(`jobs/${index}?uid=${encodeURIComponent(job.data.uid)}&since=${job.rounds.length}`);
    if (!data) return;
    if (data.uid !== job.data.uid) job.rounds = [];  // the job was deleted and created again
    for (const row of data.rounds) job.rounds.push(row);
    Object.assign(job, { data, error: "" });
  } catch (error) {
    job.error = error.message;
  }
}

const leave = () => navigator.sendBeacon(`leave?tab=${TAB}`);

/** Read and show the jobs until the server's run ends. The server makes the pauses, and cuts the last one short. */
async function follow() {
  let pause = 0;
  for (;;) {
    listError = "";
    const found = await get(`jobs?tab=${TAB}&pause=${pause}`).catch((error) => { listError = error.message; });
    for (let index = 0; index < (found?.jobs ?? 0); index += 1) await read(index);
    const isBehind = jobs.some((job) => job.data.more && !job.error);
    const isOver = found?.has_ended && !isBehind;
    if (isOver) {
      leave();
      isServed = false;
    }
    show();
    if (isOver) return;
    if (!found) await new Promise((resume) => setTimeout(resume, 1000 * PAUSE));
    pause = isBehind || !found ? 0 : document.hidden ? 4 * PAUSE : PAUSE;
  }
}

addEventListener("pagehide", leave);
addEventListener("resize", () => readable().length && charts());
follow();
