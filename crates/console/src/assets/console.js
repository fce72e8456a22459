// Makes pages live, and adds keys. Every page works without it.
"use strict";

const POLL_MS = 2000;
const root = document.documentElement;
const live = document.getElementById("live");
const stale = document.getElementById("stale");
const find = document.getElementById("find");
const keys = document.getElementById("keys");
root.classList.add("script");

// `hanzo.console.path.prefix`, or "". Links have it already.
const prefix = new URL(document.currentScript.src).pathname.replace(/\/assets\/console\.js$/, "");
const apiUrl = (link) => `${prefix}/api/v1${link.pathname.slice(prefix.length)}${link.search}`;

// The broker's own markup, which it has escaped; it is parsed into a document in which nothing runs.
const policy = window.trustedTypes ? trustedTypes.createPolicy("live", { createHTML: (text) => text }) : { createHTML: (text) => text };
const parse = (text) => localized(new DOMParser().parseFromString(policy.createHTML(text), "text/html").body);

// Times come in UTC, and are shown in the reader's zone.
const zoned = {
  moment: new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "medium" }),
  minute: new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "short" }),
  clock: new Intl.DateTimeFormat("sv", { timeStyle: "short" }),
};
function localized(part) {
  for (const time of part.querySelectorAll("time[datetime]")) {
    time.title = time.dateTime;
    time.textContent = zoned[time.className || "moment"].format(new Date(time.dateTime));
  }
  for (const said of part.querySelectorAll(".problems :is(p, td)")) {
    for (const text of [...said.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE)) {
      text.data = text.data.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d) UTC/g, (_, day, time) => zoned.minute.format(new Date(`${day}T${time}Z`)));
    }
  }
  return part;
}
localized(document.body);

// Changes only what differs, so that focus, selection and what is folded open stay.
function morph(old, now) {
  if (old.nodeType !== now.nodeType || old.nodeName !== now.nodeName) return old.replaceWith(document.importNode(now, true));
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== now.data) old.data = now.data;
    return;
  }
  for (const { name } of [...old.attributes]) if (!now.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value && name !== "open") old.setAttribute(name, value);
  children(old, now);
}

function children(old, now) {
  const before = [...old.childNodes];
  const after = [...now.childNodes];
  after.forEach((node, index) => (before[index] ? morph(before[index], node) : old.append(document.importNode(node, true))));
  before.slice(after.length).forEach((node) => node.remove());
}

const silent = stale?.textContent;
function tell(text) {
  stale.textContent = text;
  stale.hidden = false;
}

// A time without a zone is one of the reader's. What is sent says the zone, so that it means the same to everybody.
function withZone(text) {
  const [, date, time = "00:00"] = text.trim().match(/^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?))?$/) ?? [];
  const minutes = date ? -new Date(`${date}T${time}`).getTimezoneOffset() : NaN;
  if (Number.isNaN(minutes)) return text;
  const two = (number) => String(Math.trunc(number)).padStart(2, "0");
  return `${date}T${time}${minutes < 0 ? "-" : "+"}${two(Math.abs(minutes) / 60)}:${two(Math.abs(minutes) % 60)}`;
}
document.addEventListener("formdata", ({ target, formData }) => {
  for (const { name, value } of target.querySelectorAll("[data-zone]")) {
    // The broker refuses a date alone as an inclusive end, so it must not become a time here.
    const isAmbiguous = name === "until" && !value.includes(":");
    if (formData.get(name) && !isAmbiguous) formData.set(name, withZone(formData.get(name)));
  }
});

let asking = null;
async function refresh() {
  if (!live || document.hidden) return;
  asking?.abort();
  const mine = (asking = new AbortController());
  const timer = setTimeout(() => mine.abort("late"), 10 * POLL_MS);
  try {
    const answer = await fetch(live.dataset.live, { signal: mine.signal });
    const text = await answer.text();
    // What was deleted meanwhile says so itself.
    if (answer.ok || answer.status === 404 || answer.status === 403) {
      children(live, parse(text));
      stale.hidden = true;
    } else tell(answer.status === 401 ? "Your session has expired. Reload the page to log in." : silent);
  } catch {
    if (mine === asking) tell(silent);
  } finally {
    clearTimeout(timer);
    if (mine === asking) asking = null;
  }
}
if (live) {
  setInterval(() => asking || refresh(), POLL_MS);
  document.addEventListener("visibilitychange", refresh);
}

// A filter works while it is typed.
let typing = 0;
document.addEventListener("input", (event) => {
  const form = event.target.closest("#live .filter");
  if (!form) return;
  clearTimeout(typing);
  typing = setTimeout(() => {
    const chosen = new URLSearchParams([...new FormData(form)].filter(([, value]) => value !== ""));
    history.replaceState(null, "", chosen.size ? `?${chosen}` : location.pathname);
    chosen.set("part", "live");
    live.dataset.live = `${location.pathname}?${chosen}`;
    refresh();
  }, 150);
});

// The clipboard API exists only on https and localhost.
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const write = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", write);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", write);
  if (!isCopied) throw new Error("the browser refused");
}

// A form that was sent after its session had expired waits in this tab, while the user is at the identity provider.
const PENDING = "pending form";
document.getElementById("sign-on")?.addEventListener("click", () => {
  const { to, typed } = document.querySelector("form.fields").elements;
  if (typed.value) sessionStorage.setItem(PENDING, JSON.stringify([prefix + to.value, typed.value]));
});
const formKey = document.querySelector("form.who")?.elements.form_key.value;
if (formKey && sessionStorage.getItem(PENDING)) {
  const [action, typed] = JSON.parse(sessionStorage.getItem(PENDING));
  sessionStorage.removeItem(PENDING);
  // Without its token and with `edit`, this shows the form and changes nothing.
  const fields = [...new URLSearchParams(typed)].filter(([name]) => !["form_key", "plan", "execute"].includes(name));
  const form = Object.assign(document.createElement("form"), { method: "post", action, hidden: true });
  for (const [name, value] of [...fields, ["form_key", formKey], ["edit", "yes"]]) {
    form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
  }
  if (location.pathname === new URL(action, location).pathname) document.body.appendChild(form).submit();
}

document.addEventListener("click", async (event) => {
  if (event.target.id === "keys-open") keys.showModal();
  const button = event.target.closest(".copy");
  if (!button) return;
  button.textContent = await copy(button.parentElement.querySelector("code").textContent).then(() => "Copied", () => "Not copied");
  setTimeout(() => (button.textContent = "Copy"), 1500);
});

function walk(step) {
  const links = [...document.querySelectorAll("tbody tr")].map((row) => row.querySelector("summary") ?? row.querySelector("a")).filter(Boolean);
  const at = links.findIndex((link) => link.closest("tr").contains(document.activeElement));
  links[at < 0 ? 0 : Math.min(Math.max(at + step, 0), links.length - 1)]?.focus();
}

let after = "";
document.addEventListener("keydown", (event) => {
  const isTyping = event.target.closest("input, select, textarea, dialog");
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping) return;
  const page = after === "g" && document.querySelector(`[data-key="${CSS.escape(event.key)}"]`);
  after = after === "g" ? "" : event.key;
  if (page) page.click();
  else if (event.key === "/" && find) find.focus();
  else if (event.key === "?" && keys) keys.showModal();
  else if (event.key === "j") walk(1);
  else if (event.key === "k") walk(-1);
  else return;
  event.preventDefault();
});
