// Keep the page of a federation up to date. The server has escaped all text.
"use strict";

async function refresh() {
  const gone = document.getElementById("gone");
  try {
    const text = await (await fetch(".")).text();
    const fresh = new DOMParser().parseFromString(text, "text/html").querySelector("main");
    const shown = document.querySelector("main");
    if (!fresh.isEqualNode(shown) && getSelection().isCollapsed) shown.replaceWith(fresh);
    gone.hidden = true;
  } catch {
    gone.hidden = false;
  }
  setTimeout(refresh, 3000);
}

setTimeout(refresh, 3000);
