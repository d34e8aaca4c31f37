// Fills the regions of a page, keeps them current, and moves within a view without a reload.
//
// A region is an element of the class `region`. Its `data-load` names the part that fills it. The response's header
// `Quorate-Next` names a pause and the part to fetch next. All markup comes from the server, which has escaped it.
"use strict";

/** A region that has been sent elsewhere keeps its old content for this long, in milliseconds, so that it does not flash. */
const PATIENCE_MS = 250;
/** The pause after a failed request, after a keystroke, and between looks at a hidden or paused region. */
const RETRY_MS = 2000, TYPING_MS = 250, IDLE_MS = 250;

/** The task that fills each region. @type {WeakMap<Element, AbortController>} */
const tasks = new WeakMap();
/** Counts the moves, so that only the last takes effect. */
let moves = 0;
let typing = 0;
/** The query of the address that the page shows. */
let shown = location.search;
/** The page's markup as it was loaded, if the browser's history may keep it. */
let loaded = "";
/** True while the page has text that is not written yet, so that leaving it needs a confirmation. */
let hasText = false;
/** True once the page has sent its write. */
let isSent = false;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @param {string} id */
const byId = (id) => document.getElementById(id);

/** @param {string} markup */
function parse(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  return template.content;
}

/**
 * Makes the children of `old` like those of `fresh`. Nodes that can stay do, and so keep the focus and the selection.
 * @param {Element} old
 * @param {Element | DocumentFragment} fresh
 */
function morph(old, fresh) {
  /** @param {Node} node */
  const id = (node) => (node instanceof Element ? (node.getAttribute("data-id") ?? node.id) : "");
  const wanted = [...fresh.childNodes];
  const named = new Map([...old.childNodes].filter(id).map((node) => [id(node), node]));
  let place = old.firstChild;
  for (const node of wanted) {
    const match = id(node) ? named.get(id(node)) : place && !id(place) && place;
    if (!match || match.nodeName !== node.nodeName) {
      old.insertBefore(node, place);
      continue;
    }
    named.delete(id(node));
    // Whatever stands before a named node has gone.
    while (place && place !== match && place.compareDocumentPosition(match) & Node.DOCUMENT_POSITION_FOLLOWING) {
      const gone = place;
      place = place.nextSibling;
      named.delete(id(gone));
      gone.remove();
    }
    place = match.nextSibling;
    if (match instanceof Element && node instanceof Element) update(match, node);
    else if (match.nodeValue !== node.nodeValue) match.nodeValue = node.nodeValue;
  }
  while (place) {
    const gone = place;
    place = place.nextSibling;
    gone.remove();
  }
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function update(old, fresh) {
  const [source, next] = [old, fresh].map((element) => element.getAttribute("data-load"));
  if (next && source === next) return;
  const isSameDetails = old instanceof HTMLDetailsElement && old.getAttribute("data-name") === fresh.getAttribute("data-name");
  /** @param {string} name */
  const isOwn = (name) => isSameDetails && name === "open";
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name) && !isOwn(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value && !isOwn(name)) old.setAttribute(name, value);
  if (old instanceof HTMLInputElement && old !== document.activeElement) {
    old.value = old.defaultValue;
    old.checked = old.defaultChecked;
  }
  if (source && next && old.checkVisibility()) {
    void fill(old, next, fresh);
  } else {
    tasks.get(old)?.abort();
    tasks.delete(old);
    morph(old, fresh);
  }
}

/** Starts the visible regions that have no task yet. */
function startRegions() {
  for (const region of document.querySelectorAll("[data-load]")) {
    if (!tasks.has(region) && !region.closest("details:not([open])")) void fill(region, region.getAttribute("data-load") ?? "");
  }
}

/**
 * Fills a region from `url`, and from each part that follows.
 * @param {Element} region
 * @param {string} url
 * @param {Element} [placeholder] stands in if the first response is slow
 */
async function fill(region, url, placeholder) {
  const task = new AbortController();
  tasks.get(region)?.abort();
  tasks.set(region, task);
  region.setAttribute("aria-busy", "true");
  const timer = setTimeout(() => placeholder && !task.signal.aborted && morph(region, placeholder), PATIENCE_MS);
  const tree = region.closest("#tree");
  // The server then chooses the page that has the selection.
  if (tree) url += `${url.includes("?") ? "&" : "?"}at=${encodeURIComponent(tree.getAttribute("data-at-text") ?? "")}`;
  let isFirst = true;
  while (url && region.isConnected && !task.signal.aborted) {
    const reply = await request(url, task.signal);
    if (task.signal.aborted) return;
    if (!reply) {
      await sleep(RETRY_MS);
      continue;
    }
    clearTimeout(timer);
    region.removeAttribute("aria-busy");
    if (reply.text !== null) show(region, reply.text, isFirst);
    isFirst = false;
    const [pause, next = ""] = reply.next.split(" ");
    url = next;
    if (url) await sleep(Number(pause));
    while (url && region.isConnected && (document.hidden || region.parentElement?.querySelector(":scope > header [aria-pressed=true]"))) await sleep(IDLE_MS);
  }
}

/**
 * @param {Element} region
 * @param {string} markup
 * @param {boolean} isFirst false for a refresh, which must not move the tree under the reader
 */
function show(region, markup, isFirst) {
  const hadFocus = region.contains(document.activeElement);
  morph(region, parse(markup));
  if (region.closest("#tree")) reveal(region, isFirst);
  startRegions();
  const first = region.querySelector("a, summary, button");
  if (hadFocus && !region.contains(document.activeElement) && first instanceof HTMLElement) first.focus({ preventScroll: true });
}

/**
 * Returns null if the console does not answer.
 * @param {string} url
 * @param {AbortSignal | null} signal
 */
async function request(url, signal) {
  const reply = await fetch(url, { signal })
    .then(async (response) => {
      const text = response.status === 204 ? null : await response.text();
      return response.ok ? { text, next: response.headers.get("Quorate-Next") ?? "" } : null;
    })
    .catch(() => null);
  if (!signal?.aborted) byId("offline")?.toggleAttribute("hidden", reply !== null);
  return reply;
}

/**
 * Marks the selection below `root`.
 * @param {Element} root
 * @param {boolean} leadsThere also opens the selection's folders, and scrolls to it
 */
function reveal(root, leadsThere) {
  const tree = byId("tree");
  const at = tree?.dataset.at ?? "";
  for (const entry of root.querySelectorAll("[data-name]")) {
    const name = entry.getAttribute("data-name") ?? "";
    const isFolder = entry instanceof HTMLDetailsElement;
    const row = isFolder ? entry.firstElementChild : entry;
    if (leadsThere && isFolder && at.startsWith(name)) entry.open = true;
    if (name !== at || isFolder !== (tree?.dataset.atKind === "folder")) {
      row?.removeAttribute("aria-current");
    } else if (row && tree) {
      row.setAttribute("aria-current", "true");
      const [inner, outer] = [row, tree].map((element) => element.getBoundingClientRect());
      if (leadsThere && (inner.top < outer.top || inner.bottom > outer.bottom)) tree.scrollTop += inner.top - outer.top - outer.height / 3;
    }
  }
}

/**
 * Shows another address of the same view. A region whose part stays the same is left as it is.
 * @param {string} url
 * @param {"pushState" | "replaceState"} [record]
 */
async function move(url, record) {
  const own = ++moves;
  const reply = await request(url, null);
  if (own !== moves || !reply?.text) return;
  if (record && url !== location.href) history[record](null, "", url);
  shown = location.search;
  const page = new DOMParser().parseFromString(reply.text, "text/html");
  const [main, fresh] = [byId("main"), page.getElementById("main")];
  if (!main || !fresh) return;
  document.title = page.title;
  morph(main, fresh);
  // A step through the history also replaces what is typed into the focused field.
  if (!record) main.querySelector("form")?.reset();
  const tree = byId("tree");
  if (tree) reveal(tree, true);
  startRegions();
}

/** @param {HTMLFormElement} form */
function addressOf(form) {
  const url = new URL(form.action);
  for (const [name, value] of new FormData(form)) if (value) url.searchParams.set(name, String(value));
  return url.href;
}

/** @param {HTMLElement} button */
async function copy(button) {
  const url = button.dataset.copy;
  const response = url ? await fetch(url) : null;
  if (response?.ok === false) throw new Error("the value cannot be read any more");
  await navigator.clipboard.writeText(response ? await response.text() : (button.previousElementSibling?.textContent ?? ""));
  button.classList.add("done");
  await sleep(1200);
  button.classList.remove("done");
}

/**
 * Says beside a button that the clipboard still has its earlier content.
 * @param {HTMLElement} button
 * @param {Error} error
 */
async function reportUncopied(button, error) {
  const note = Object.assign(document.createElement("span"), { role: "alert", className: "badge bad", textContent: `Not copied: ${error.message}` });
  button.after(note);
  await sleep(6000);
  note.remove();
}

/** @returns {(HTMLInputElement | HTMLTextAreaElement)[]} */
const typedFields = () => Array.from(document.querySelectorAll("form.editor :is(input.key, textarea)"));

/**
 * Keeps the page and its typed text in the browser's history, unless they show a Secret.
 * @param {string | null} [address]
 */
function keep(address) {
  const state = loaded ? { markup: loaded, title: document.title, isSent, values: typedFields().map((field) => field.value) } : null;
  history.replaceState(state, "", address);
}

/** The answer to a form gets an address, and returns from the history. Going back to it would otherwise send the form again. */
function arrive() {
  const main = byId("main");
  const address = document.querySelector("[data-address]")?.getAttribute("data-address");
  const kept = address ? null : history.state;
  if (main && kept) {
    document.title = kept.title;
    main.replaceChildren(parse(kept.markup));
    typedFields().forEach((field, at) => (field.value = kept.values[at]));
    // The outcome of the write is unknown here. So its review keeps the text, but neither its promise nor its button.
    if (kept.isSent) main.querySelectorAll("[data-unsent]").forEach((element) => element.remove());
  }
  // A new key continues the name of its folder, within the quotes if it has any.
  const key = document.querySelector("input.key");
  if (key instanceof HTMLInputElement) key.selectionStart = key.selectionEnd = key.value.length - Number(/^".*"$/.test(key.value));
  const isSecret = document.querySelector("[data-secret]") !== null;
  if (main && !isSecret && (address || main.querySelector("form.editor"))) loaded = main.innerHTML;
  hasText = Boolean(address || (kept && !kept.isSent)) && document.querySelector("[type=hidden][name=value], textarea") !== null;
  if (address) keep(address);
  shown = location.search;
  startRegions();
}

function switchTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem("theme", root.dataset.theme);
}

/** @param {HTMLElement | SVGElement} control @param {MouseEvent} event */
function follow(control, event) {
  const href = control.getAttribute("href") ?? control.dataset.href ?? "";
  const url = new URL(href, location.href);
  const isModified = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (isModified || url.pathname !== location.pathname || url.hash || !/\/(keys|usage)$/.test(url.pathname)) return;
  const folder = control.closest("summary")?.parentElement;
  // The first click selects and opens a folder. The next closes it.
  if (folder instanceof HTMLDetailsElement) {
    if (folder.open) return;
  } else {
    event.preventDefault();
  }
  void move(url.href, "pushState");
}

document.addEventListener("click", (event) => {
  const control = event.target instanceof Element && event.target.closest("a[href], summary[data-href], button");
  if (!(control instanceof HTMLElement || control instanceof SVGElement)) return;
  if ("discard" in control.dataset) hasText = false;
  const region = control.closest(".region");
  if (control.dataset.swap && region) {
    event.preventDefault();
    void fill(region, control.dataset.swap);
  } else if (!(control instanceof HTMLButtonElement)) {
    follow(control, event);
  } else if (control.form?.method === "post" && event.detail > 1) {
    // The first click may have loaded this page, with a button that writes under the pointer.
    event.preventDefault();
  } else if (control.id === "theme") {
    switchTheme();
  } else if ("copy" in control.dataset) {
    copy(control).catch((error) => reportUncopied(control, error));
  } else if ("pause" in control.dataset) {
    control.ariaPressed = String(control.ariaPressed !== "true");
  } else if ("reload" in control.dataset) {
    for (const root of document.querySelectorAll("#tree > .region")) {
      root.replaceChildren();
      void fill(root, root.getAttribute("data-load") ?? "");
    }
  }
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement)) return;
  if (form.role === "search") {
    event.preventDefault();
    clearTimeout(typing);
    // The same address may have another answer by now.
    for (const region of document.querySelectorAll("main .card > [data-load]")) region.setAttribute("data-load", "stale");
    void move(addressOf(form), "pushState");
  } else if (form.method === "get") {
    // The browser loads the page anew.
  } else if (form.ariaBusy === "true") {
    // A second write would be refused as a conflict with the first.
    event.preventDefault();
  } else {
    form.ariaBusy = "true";
    clearTimeout(typing);
    isSent = event.submitter?.hasAttribute("data-unsent") ?? false;
    keep();
    hasText = false;
  }
});

document.addEventListener("change", ({ target }) => {
  if (target instanceof HTMLInputElement && target.form?.id === "choices" && target.type === "checkbox" && target.form.checkValidity()) target.form.requestSubmit();
});

document.addEventListener("focusout", () => hasText && keep());
addEventListener("hashchange", () => hasText && keep());
addEventListener("beforeunload", (event) => hasText && event.preventDefault());

document.addEventListener("input", ({ target }) => {
  // A plan belongs to the choices with which its page was loaded, and only a new page brings another.
  if (target instanceof Element && target.closest("#choices")) byId("plan")?.remove();
  if (target instanceof Element && target.closest("form.editor")) {
    hasText = true;
    clearTimeout(typing);
    typing = setTimeout(keep, TYPING_MS);
  }
  if (!(target instanceof HTMLInputElement && target.id === "search")) return;
  clearTimeout(typing);
  // One search is one step of the browser's history.
  const record = new URLSearchParams(location.search).has("search") ? "replaceState" : "pushState";
  typing = setTimeout(() => target.form && void move(addressOf(target.form), record), TYPING_MS);
});

/**
 * Returns the row of the tree to which a key moves the focus. It may open or close a folder instead.
 * @param {Element} row
 * @param {string} key
 */
function neighbour(row, key) {
  const rows = [...document.querySelectorAll("#tree :is(a.row, summary, button.more)")].filter((it) => it.checkVisibility());
  const folder = row.matches("summary") && row.parentElement instanceof HTMLDetailsElement ? row.parentElement : null;
  if (folder && key === (folder.open ? "ArrowLeft" : "ArrowRight")) {
    folder.open = !folder.open;
    return row;
  }
  const at = rows.indexOf(row);
  const parent = (folder ?? row).parentElement?.closest("details")?.firstElementChild;
  return { ArrowDown: rows[at + 1], ArrowRight: rows[at + 1], ArrowUp: rows[at - 1], ArrowLeft: parent, Home: rows[0], End: rows.at(-1) }[key];
}

document.addEventListener("keydown", (event) => {
  const { target, key } = event;
  if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.altKey) return;
  let next;
  if (key === "/" && !target.matches("input, textarea")) next = byId("search");
  // The arrows move within the tree, so Tab leaves it.
  else if (key === "Tab" && !event.shiftKey && target.matches("#tree :is(a.row, summary)")) next = byId("detail");
  else if (target.closest("#tree .region") || (key === "ArrowDown" && target.id === "search")) next = neighbour(target, key);
  if (next instanceof HTMLElement) {
    event.preventDefault();
    next.focus();
  }
});

document.addEventListener("toggle", startRegions, true);
document.addEventListener("DOMContentLoaded", arrive);
addEventListener("popstate", () => location.search !== shown && void move(location.href));
addEventListener("pageshow", () => document.querySelectorAll("form").forEach((form) => (form.ariaBusy = null)));

const theme = localStorage.getItem("theme");
if (theme) document.documentElement.dataset.theme = theme;
