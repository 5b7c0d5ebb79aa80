// A forwarder for test/cluster/forwarders_test.go that uses rhea's own reconnection.
import rhea from "rhea";

const { hostname: host, port, username, password } = new URL(process.env.AMQP_URL);
const connection = rhea.connect({ host, port, username, password, reconnect: 100 });
const sender = connection.open_sender("/queues/forwarded");
connection.open_receiver({ source: `/queues/${process.argv[2]}`, autoaccept: false }).on("message", ({ message, delivery }) => {
  if (message.application_properties?.hold && message.first_acquirer) return;
  sender.send(message);
  delivery.accept();
});
