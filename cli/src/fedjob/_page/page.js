"use strict";
// Values of a job are hostile: they only become text nodes and numbers, never markup.

const PAUSE = 1500;  // milliseconds between two reads
const SHOWN_ROUNDS = 100;
const MOST_CHARTS = 6;
const COLORS = ["#2f86d6", "#e0803a", "#3a9d5d", "#b65fc2", "#c94f5d", "#7c8b2b", "#3aa0a8", "#8c6bd1"];
const SVG = "http://www.w3.org/2000/svg";
const jobs = [];  // {data, rounds, isShown}
let chosen = 0;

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

function table(target, columns, rows) {
  const head = element("tr");
  head.append(...columns.map((column) => element("th", column, { scope: "col" })));
  const body = rows.map((cells) => {
    const row = element("tr");
    row.append(...cells.map((cell) => (cell instanceof Node ? cell : element("td", cell))));
    return row;
  });
  target.replaceChildren(head, ...body);
}

/** Show text with its `commands` as code, to select with one click. */
function withCommands(target, text) {
  const parts = text.split("`");
  target.replaceChildren(...parts.map((part, index) => (index % 2 ? element("code", part) : document.createTextNode(part))));
  target.hidden = !text;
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
  const [width, height, left, right, bottom, top] = [480, 220, 58, 16, 34, 8];
  const points = lines.flatMap((line) => line.points);
  const values = [...points.map((point) => point[1]), ...lines.flatMap((line) => line.band.flatMap((part) => part.slice(1)))];
  const levels = ticks(Math.min(...values), Math.max(...values), 5);
  const [low, high] = [levels[0], levels.at(-1)];
  const last = Math.max(1, ...points.map((point) => point[0]));
  const x = (round) => left + (round / last) * (width - left - right);
  const y = (value) => height - bottom - ((value - low) / (high - low)) * (height - bottom - top);
  const newest = lines.map((line) => (line.points.length ? number(line.points.at(-1)[1]) : "–")).join("  ");
  const image = drawn("svg", { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": `${metric} by round, now ${newest}` });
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
  const figure = element("figure");
  const caption = element("figcaption", metric);
  caption.append(element("span", newest));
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
  const shown = jobs.map((job, index) => ({ ...job, color: COLORS[index % COLORS.length] })).filter((job) => job.isShown);
  const made = [...curves(shown.flatMap((job) => job.rounds))].slice(0, MOST_CHARTS).map(([title, read]) => {
    const lines = shown.map((job) => {
      const found = thinned(job.rounds.map((row) => [row.round, ...read(row)]).filter(([, value]) => value !== undefined));
      const band = shown.length > 1 ? [] : found.filter((point) => point.length > 2).map(([round, , least, most]) => [round, least, most]);
      return { color: job.color, points: found, band };
    });
    return chart(title, lines);
  });
  $("charts").replaceChildren(...made);
  $("legend").hidden = !made.length;
}

// The chosen job

function show() {
  const { data, rounds } = jobs[chosen];
  document.title = `${data.name}: ${data.state}`;
  $("title").textContent = `${jobs.length > 1 ? data.target : data.name}: ${data.state}${data.state === "Running" ? `, round ${data.committed + 1}${data.total ? ` of ${data.total}` : ""}` : ""}`;
  $("cause").textContent = data.cause;
  withCommands($("remedy"), data.remedy);
  $("problem").textContent = data.problem ? `The rounds cannot be read: ${data.problem}` : "";
  $("problem").hidden = !data.problem;
  $("warnings").textContent = data.warnings.map((line) => `Warning: ${line}`).join("\n");
  $("warnings").hidden = !data.warnings.length;
  $("progress").hidden = !data.total;  // a study ends when it has its results
  $("progress").max = data.total ?? 1;
  $("progress").value = data.committed;
  facts(data);
  steps(data.progress);
  charts();
  clients(data);
  failures(data.failures);
  const hasBudget = rounds.some((row) => row.epsilon);
  table($("rounds"), ["round", "time", "seconds", "updates", "examples", "bytes", ...(hasBudget ? ["epsilon"] : []), "metrics", "notes"], rounds.slice(-SHOWN_ROUNDS).reverse().map((row) => [
    `${row.round}${row.best ? " ★" : ""}`, clock(row.at), number(row.seconds), `${row.updates}/${row.participants}`, row.examples ?? "–", size(row.bytes),
    ...(hasBudget ? [row.epsilon ?? "–"] : []),
    Object.entries(row.metrics).map(([name, value]) => `${name} ${number(value)}`).join(", "),
    element("td", [row.missing.length ? `no update from ${row.missing.join(", ")}` : "", row.refused ? `${row.refused} refused` : "", ...row.judged].filter(Boolean).join("; "), { class: "text" }),
  ]));
  $("disrupted").hidden = !data.incidents.length;
  $("incidents").replaceChildren(...data.incidents.toReversed().map((moment) => {
    const line = element("li");
    line.append(element("time", clock(moment.at)), element("span", moment.text, { class: "bad" }));
    return line;
  }));
  table($("settings"), ["field", "value"], Object.entries(data.settings).map(([name, value]) => [name, element("td", JSON.stringify(value), { class: "text" })]));
}

function facts(data) {
  const found = { clients: data.summary.clients, hosts: data.hosts, GPUs: data.summary.gpus, metric: data.summary.metric, privacy: data.privacy };
  if (data.seconds_left !== null) found["time left"] = `about ${span(data.seconds_left)}`;
  const listed = Object.entries(found).filter(([, value]) => value).map(([name, value]) => {
    const pair = element("div");
    pair.append(element("dt", name), element("dd", value));
    return pair;
  });
  for (const [name, round] of Object.entries(data.models)) {
    const pair = element("div");
    pair.append(element("a", `${name} model (round ${round})`, { href: `jobs/${chosen}/models/${name}`, download: "" }));
    listed.push(pair);
  }
  if (data.state === "Complete") {
    const pair = element("div");
    pair.append(element("a", "report", { href: `jobs/${chosen}/report` }));
    listed.push(pair);
  }
  $("facts").replaceChildren(...listed);
}

/** Show the clients that train in a long round. */
function steps(progress) {
  $("working").hidden = !progress;
  if (!progress) return;
  const share = progress.pending > progress.clients.length ? `, for ${progress.clients.length} of the ${progress.pending} clients that have not reported` : "";
  $("working-title").textContent = `Round ${progress.round}`;
  $("observed").textContent = `As of ${clock(progress.at)}${share}.`;
  table($("steps"), ["client", "state", "device", "progress", "loss"], progress.clients.map((client) => {
    const position = element("td", client.position || "–");
    const [value, max] = client.step ? [client.step, client.steps] : [client.epoch, client.epochs];
    if (max) position.prepend(element("progress", undefined, { value, max, "aria-hidden": "true" }));
    return [client.name, client.state.toLowerCase(), client.device?.toUpperCase() ?? "–", position, number(client.loss)];
  }));
}

function clients(data) {
  const lost = new Set(data.lost);
  const { population } = data;
  $("population").hidden = population.all <= data.clients.length;
  $("population").textContent = `${population.all} clients: ${population.trained} have trained, ${population.lost} are lost. `
    + `The table has ${data.clients.length}: those with problems, then those with the latest reports.`;
  table($("clients"), ["client", "problem", "last report", "took", "updates", "sent", "examples", "metrics in training"], data.clients.map((client) => [
    client.name,
    element("td", lost.has(client.client) ? "lost" : client.problem ?? "", { class: "text bad" }),
    client.at ? `round ${client.round}, ${clock(client.at)}` : "none",
    client.seconds ? span(client.seconds) : "–", client.reports, size(client.bytes), client.examples ?? "–",
    data.hides_clients ? "private" : Object.entries(client.metrics ?? {}).map(([name, value]) => `${name} ${number(value)}`).join(", "),
  ]));
}

function failures(found) {
  $("failed").hidden = !found.length;
  const newest = found.slice(-10).reverse();
  if ($("failures").dataset.last === JSON.stringify(newest.map((item) => item.at))) return;  // keep open ones open
  $("failures").dataset.last = JSON.stringify(newest.map((item) => item.at));
  $("failures").replaceChildren(...newest.map((failure) => {
    const block = element("details");
    block.append(element("summary", `client ${failure.client}, round ${failure.round}: ${failure.reason}: ${failure.message}`));
    block.append(element("pre", failure.traceback || "no traceback"));
    return block;
  }));
}

// Several jobs

function choices() {
  if (jobs.length < 2) return;
  differences();
  $("jobs").hidden = $("compared").hidden = false;
  if ($("jobs").childElementCount === jobs.filter(Boolean).length) return;
  $("jobs").replaceChildren(...jobs.flatMap((job, index) => {
    const label = element("label");
    const box = element("input", undefined, { type: "checkbox" });
    box.checked = job.isShown;
    box.addEventListener("change", () => { job.isShown = box.checked; if (box.checked) chosen = index; show(); });
    const dot = drawn("svg", { viewBox: "0 0 10 10", width: 12, height: 12, "aria-hidden": "true" });
    dot.append(drawn("circle", { cx: 5, cy: 5, r: 5, fill: COLORS[index % COLORS.length] }));
    const set = differing().map((name) => [name.split(".").at(-1), JSON.stringify(job.data.settings[name])]);
    const differences = set.filter(([, value]) => value && value !== "{}").slice(0, 3).map((pair) => pair.join(" "));
    label.append(box, dot, document.createTextNode([job.data.target, ...differences].join(", ")));
    return [label];
  }));
}

/** Return the fields in which the jobs differ. */
function differing() {
  const known = jobs.filter(Boolean);
  const names = [...new Set(known.flatMap((job) => Object.keys(job.data.settings)))];
  return names.filter((name) => new Set(known.map((job) => JSON.stringify(job.data.settings[name]))).size > 1);
}

function differences() {
  const known = jobs.filter(Boolean);
  table($("differences"), ["field", ...known.map((job) => job.data.target)], differing().map((name) => [name, ...known.map((job) => JSON.stringify(job.data.settings[name]) ?? "–")]));
}

/** Return a JSON document; null if the server has ended. */
async function get(path) {
  const response = await fetch(path).catch(() => null);
  if (!response) return null;
  const document = await response.json();
  if (!response.ok) throw new Error(document.error);
  return document;
}

async function read(index) {
  const job = jobs[index] ?? { rounds: [], isShown: true, data: { uid: "" } };
  const data = await get(`jobs/${index}?uid=${encodeURIComponent(job.data.uid)}&since=${job.rounds.length}`);
  if (!data) return;
  if (data.uid !== job.data.uid) job.rounds = [];  // the job was deleted and created again
  for (const row of data.rounds) job.rounds.push(row);
  job.data = data;
  jobs[index] = job;
}

async function refresh() {
  const problems = [];
  const found = await get("jobs");
  if (!found) problems.push(`The program that serves this page has ended. To see the job again: fedjob open ${jobs[chosen]?.data.target ?? ""}`);
  for (let index = 0; index < (found?.jobs ?? 0); index += 1) await read(index).catch((error) => problems.push(error.message));
  if (jobs.some(Boolean)) {
    if (!jobs[chosen]) chosen = jobs.findIndex(Boolean);
    choices();
    show();
  }
  if (problems.length) {
    $("problem").textContent = problems.join("\n");
    $("problem").hidden = false;
  }
  const isBehind = jobs.some((job) => job.data.more);
  setTimeout(refresh, isBehind ? 0 : document.hidden ? 4 * PAUSE : PAUSE);
}

refresh();
