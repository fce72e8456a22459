// The message browser: continues a search, follows new records, copies values. `parse` and `apiUrl` are in console.js.
{
  const FOLLOW_MS = 2000;
  // The broker has other things to do between two pieces of a search.
  const PAUSE_MS = 100;
  const RECORDS_MAX = 2000;
  const REFUSALS = {
    401: "Your session has expired. Reload the page to log in.",
    403: "You are no longer authorized to read this topic.",
    404: "This topic no longer exists.",
  };
  const found = document.getElementById("found");
  const progress = () => document.getElementById("progress");
  const records = (body) => [...body.querySelectorAll(".records > tr")];

  // What an address finds, without the page around it.
  async function ask(address, signal) {
    const url = new URL(address, location);
    url.searchParams.set("part", "found");
    const answer = await fetch(url, { signal }).catch(() => ({}));
    const text = answer.ok ? await answer.text().catch(() => null) : null;
    if (text === null) throw new Error(REFUSALS[answer.status] ?? "The broker does not respond.");
    return parse(text);
  }

  let search = null;
  async function searchOn(address, count = 0) {
    const mine = (search = new AbortController());
    const [list, notes] = [found.querySelector(".records"), found.querySelector(".notes")];
    const [state, stop] = document.querySelectorAll("#searching > *");
    const limit = Number(progress().dataset.limit);
    found.classList.add("busy");
    stop.hidden = false;
    state.textContent = "Searching…";
    try {
      while (address) {
        const piece = await ask(address, mine.signal);
        const more = records(piece);
        list.append(...more);
        count += more.length;
        if (piece.querySelector(".notes").childElementCount) notes.replaceWith(piece.querySelector(".notes"));
        progress().replaceWith(piece.querySelector("#progress"));
        const next = document.getElementById("go-on");
        address = "continues" in progress().dataset && count < limit && next ? next.href : null;
        if (address) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
        if (mine.signal.aborted) break;
      }
      state.textContent = mine.signal.aborted ? "Stopped." : "";
    } catch (error) {
      state.textContent = mine.signal.aborted ? "Stopped." : error.message;
    }
    found.classList.remove("busy");
    stop.hidden = true;
    search = null;
  }

  const follow = document.getElementById("follow");
  const followed = document.getElementById("followed");
  let [after, arrived, isAsking] = [progress()?.dataset.after, 0, false];
  const isFollowing = () => follow?.getAttribute("aria-pressed") === "true";

  let hasDropped = false;

  // A row that stays where records are missing from the list. `address` continues with them.
  function gap(text, address) {
    const row = document.createElement("tr");
    row.className = "gap";
    const cell = row.insertCell();
    cell.colSpan = found.querySelectorAll("thead th").length;
    cell.textContent = `${text} `;
    if (address) {
      const url = new URL(address, location);
      for (const name of ["part", "follow"]) url.searchParams.delete(name);
      cell.append(Object.assign(document.createElement("a"), { href: url, textContent: "Show them" }));
    }
    return row;
  }

  async function arrive() {
    if (!isFollowing() || document.hidden || isAsking) return;
    isAsking = true;
    try {
      const url = new URL(location);
      url.searchParams.set("after", after);
      const piece = await ask(url);
      if (!isFollowing()) return;
      const list = found.querySelector(".records");
      const more = records(piece);
      const dropped = piece.querySelector("#go-on");
      if (dropped) {
        hasDropped = true;
        list.prepend(gap("Records arrived too fast, and some are not shown here.", dropped.getAttribute("href")));
      }
      list.prepend(...more);
      if (!search && list.childElementCount > RECORDS_MAX) {
        [...list.children].slice(RECORDS_MAX - 1).forEach((row) => row.remove());
        list.append(gap(`This page keeps ${RECORDS_MAX} rows, and has dropped older records here.`));
      }
      after = piece.querySelector("#progress").dataset.after;
      if (piece.querySelector(".notes").childElementCount) found.querySelector(".notes").replaceWith(piece.querySelector(".notes"));
      document.getElementById("open-transactions").replaceWith(piece.querySelector("#open-transactions"));
      arrived += more.length;
      if (more.length) document.querySelector("main > .empty")?.remove();
      followed.textContent = `${arrived} new${hasDropped ? "; more arrived than could be shown" : ""}`;
    } catch (error) {
      followed.textContent = error.message;
    } finally {
      isAsking = false;
    }
  }

  // In the address too, so that it stays when values are shown otherwise.
  function setFollowing(on) {
    follow.setAttribute("aria-pressed", on);
    follow.textContent = on ? "Stop following" : "Follow";
    const url = new URL(location);
    if (on) url.searchParams.set("follow", "on");
    else url.searchParams.delete("follow");
    history.replaceState(null, "", url);
    if (on) arrive();
  }

  // The preview is the value as it was written, unless it is truncated or has invisible characters.
  async function valueOf(record) {
    const shown = record.querySelector("summary > .preview");
    if (!shown || ("whole" in shown.dataset && !shown.querySelector(".hidden"))) return shown?.textContent ?? "";
    const link = record.querySelector(".permalink");
    const answer = await (await fetch(`${apiUrl(link)}&decimals=true`)).json();
    const { text, hex } = answer.records[0].value;
    return text ?? hex;
  }

  document.addEventListener("click", async (event) => {
    if (event.target.id === "stop") search?.abort();
    if (event.target.id === "follow") setFollowing(!isFollowing());
    if (event.target.id === "go-on" && "here" in event.target.dataset) {
      event.preventDefault();
      searchOn(event.target.href);
    }
    const button = event.target.closest(".copy-value");
    if (!button) return;
    try {
      await copy(await valueOf(button.closest(".record")));
      button.textContent = "Copied";
    } catch {
      button.textContent = "Not copied";
    }
    setTimeout(() => (button.textContent = "Copy"), 1500);
  });

  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea, dialog")) return;
    if (event.key === "f") follow?.click();
    if (event.key === "v") {
      const views = [...(document.querySelector(".views")?.querySelectorAll("a") ?? [])];
      const now = views.findIndex((view) => view.hasAttribute("aria-current"));
      views[(now + 1) % views.length]?.click();
    }
  });

  const form = document.querySelector("form.search");
  form?.addEventListener("formdata", ({ formData }) => {
    for (const [name, value] of [...formData]) if (value === "") formData.delete(name);
  });

  // A download selects what the form says, even before it was submitted. Rows limits only a page.
  function updateDownloads() {
    const typed = [...new FormData(form)].filter(([name]) => name !== "limit");
    for (const link of document.querySelectorAll("#downloads a")) {
      const url = new URL(link.href);
      for (const { name } of form.elements) url.searchParams.delete(name);
      for (const [name, value] of typed) url.searchParams.append(name, value);
      link.href = url;
    }
  }
  form?.addEventListener("input", updateDownloads);
  // The browser can restore what was typed, without an event.
  document.getElementById("downloads")?.addEventListener("click", updateDownloads);

  if (found) {
    const zone = document.getElementById("zone");
    if (zone) zone.textContent = "Times are in your time zone.";
    if (follow) setInterval(arrive, FOLLOW_MS);
    if (follow && new URLSearchParams(location.search).has("follow")) setFollowing(true);
    document.addEventListener("visibilitychange", arrive);
    const next = document.getElementById("go-on");
    if (next && "continues" in progress().dataset) searchOn(next.href, records(found).length);
  }
}
