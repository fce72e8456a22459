// Testcontainers for Node: takes an image, and prints the record that it has produced and consumed.
const { KafkaContainer } = require("@testcontainers/kafka");
const { Kafka, logLevel } = require("kafkajs");

async function main() {
  const container = await new KafkaContainer(process.argv[2]).start();
  const kafka = new Kafka({ brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`], logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "through Testcontainers" }] });
  const consumer = kafka.consumer({ groupId: "billing" });
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  console.log(await new Promise((resolve) => consumer.run({ eachMessage: async ({ message }) => resolve(String(message.value)) })));
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
  await container.stop();
}

main();
