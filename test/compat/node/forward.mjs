// A forwarder for test/cluster/forwarders_test.go. It reconnects when amqplib reports a close.
import { setTimeout } from "node:timers/promises";
import amqp from "amqplib";

async function run(onClose) {
  const connection = await amqp.connect(process.env.AMQP_URL);
  connection.on("error", onClose).on("close", onClose);
  const channel = await connection.createChannel();
  await channel.consume(process.argv[2], (message) => {
    if (message.properties.headers?.hold && !message.fields.redelivered) return;
    channel.sendToQueue("forwarded", message.content);
    channel.ack(message);
  });
}

for (;;) {
  await new Promise((resolve) => run(resolve).catch(resolve));
  await setTimeout(100);
}
