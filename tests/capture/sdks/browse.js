// browse.js URL TOKEN SCRIPT: a page with posthog-js from SCRIPT is opened, clicked and left. Prints the path and status of each response from URL.
const fs = require("node:fs");
const http = require("node:http");
const path = require("node:path");
const { chromium } = require("playwright-core");

const [host, token, source] = process.argv.slice(2);
const script = fs.readFileSync(path.join(path.dirname(require.resolve("posthog-js/package.json")), "dist/array.js"));
// The SDK ignores a headless browser as a bot unless it is told not to.
const options = { api_host: host, opt_out_useragent_filter: true, capture_exceptions: true };
const pages = {
  "/": `<!doctype html><script crossorigin="anonymous" src="${source}"></script><script>posthog.init("${token}", ${JSON.stringify(options)})</script><button>Buy</button>`,
  "/sdk.js": script,
};
// No name resolves, so nothing can leave this machine.
const args = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];

(async () => {
  const site = http.createServer((request, response) => {
    response.setHeader("Content-Type", request.url.endsWith(".js") ? "text/javascript; charset=utf-8" : "text/html");
    response.end(pages[request.url] ?? "");
  });
  await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
  const origin = `http://127.0.0.1:${site.address().port}`;
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM || "/usr/bin/chromium-headless-shell", args });
  const page = await browser.newPage();
  page.setDefaultTimeout(120_000);
  page.on("response", (response) => response.url().startsWith(host) && console.log(new URL(response.url()).pathname, response.status()));
  page.on("console", (message) => message.text().includes("CORS") && console.error(message.text()));
  await page.goto(origin);
  await page.waitForFunction(() => posthog.autocapture?.isEnabled);
  // An extension sets this handler, and the SDK loads extensions from its API host.
  await page.waitForFunction(() => window.onerror !== null);
  await page.click("button");
  await page.evaluate(() => {
    posthog.identify("ada", { plan: "pro" }, { first_plan: "free" });
    posthog.capture("cut", { text: "😀".slice(0, 1) });
    dispatchEvent(new ErrorEvent("error", { message: "broken", error: new Error("broken") }));
    posthog.capture("leaving", {}, { $unset: ["trial"] });
    // As when the page closes; but in a real navigation Chromium may drop the last request.
    dispatchEvent(new PageTransitionEvent("pagehide"));
  });
  // A beacon has no response to wait for, so the test says when it has arrived.
  process.stdin.on("end", async () => {
    await browser.close();
    site.close();
  });
  process.stdin.resume();
})();
