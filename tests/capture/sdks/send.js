// Captures the events on standard input with the PostHog package named as the argument, and prints the errors that it reports.
const { PostHog } = require(process.argv[2]);

(async () => {
  const task = JSON.parse(require("node:fs").readFileSync(0, "utf8"));
  const errors = [];
  const client = new PostHog(task.token, { host: task.host, ...task.options });
  client.on("error", (error) => errors.push(String(error)));
  for (const { event, distinct_id: distinctId, properties, uuid } of task.events) {
    client[event.startsWith("$ai_") ? "captureAi" : "capture"]({ event, distinctId, properties, uuid });
  }
  await client.shutdown(120_000);
  console.log(JSON.stringify(errors));
})();
