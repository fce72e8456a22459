// Calls methods of a page that is open in Chromium: a JSON array `[method, ...arguments]` a line, and an answer a line. What the browser
// says in its console, and what it could not load, is told by the method `complaints`.
"use strict";

const axe = require("axe-core");
const { chromium } = require("playwright-core");
const readline = require("node:readline");

// Without these Chromium asks its maker's servers for this and that.
const quiet = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];

(async () => {
  // The same engine without the browser's own interface, which takes half of the CPU time.
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM || "/usr/bin/chromium-headless-shell", args: quiet });
  // The brokers of a test have certificates of its own authority. A desktop browser grants this permission without asking.
  const page = await browser.newPage({ ignoreHTTPSErrors: true, permissions: ["clipboard-write"] });
  page.setDefaultTimeout(60_000);
  let complaints = [];
  page.on("console", (message) => {
    // Chromium occasionally gives this hint although every password form has a user name.
    if (!message.text().includes("should have (optionally hidden) username")) complaints.push(`${message.type()}: ${message.text()}`);
  });
  page.on("pageerror", (error) => complaints.push(`error: ${error}`));
  page.on("request", (request) => {
    if (new URL(request.url()).hostname !== "127.0.0.1") complaints.push(`request to ${request.url()}`);
  });
  const own = {
    complaints: () => complaints.splice(0),
    status: async (url) => (await page.goto(url)).status(),
    // Playwright's click returns when the next page begins to arrive, before it is parsed and its scripts have run.
    click: async (selector) => {
      await page.click(selector);
      await page.waitForLoadState();
    },
    focused: () => page.evaluate(() => document.activeElement.outerHTML),
    // How much wider the page is than its window.
    overflow: () => page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth),
    // What makes the page hard to read or to use for somebody: contrast, names, roles, order (WCAG 2.2 AA and more).
    audit: async () => {
      await page.evaluate(axe.source);
      const { violations } = await page.evaluate(() => window.axe.run(document, { resultTypes: ["violations"] }));
      return violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html.slice(0, 200)}`));
    },
    zone: async (timezoneId) => (await page.context().newCDPSession(page)).send("Emulation.setTimezoneOverride", { timezoneId }),
    clearCookies: () => page.context().clearCookies(),
    // Where a URL redirects to. The browser keeps the response's cookies.
    location: async (url) => (await page.request.get(url, { maxRedirects: 0, timeout: 60_000 })).headers().location,
    key: (name) => page.keyboard.press(name),
    type: (text) => page.keyboard.type(text),
  };
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [method, ...values] = JSON.parse(line);
    try {
      const answer = await (own[method] ? own[method](...values) : page[method](...values));
      const isPlain = answer === null || ["string", "number", "boolean"].includes(typeof answer) || Array.isArray(answer);
      console.log(JSON.stringify({ answer: isPlain ? answer : null }));
    } catch (error) {
      console.log(JSON.stringify({ error: String(error) }));
    }
  }
  await browser.close();
})();
