// A forwarder for test/cluster/forwarders_test.go that uses the reconnection of stomp.js.
import { Client } from "@stomp/stompjs";
import WebSocket from "ws";

const client = new Client({
  webSocketFactory: () => new WebSocket(`ws://${process.env.WEB_STOMP}/ws`, "v12.stomp"),
  connectHeaders: { login: "app", passcode: "app" },
  reconnectDelay: 100,
  onConnect: () => client.subscribe(`/amq/queue/${process.argv[2]}`, forward, { ack: "client-individual" }),
});

function forward(message) {
  if (message.headers.hold && message.headers.redelivered === "false") return;
  client.publish({ destination: "/amq/queue/forwarded", body: message.body, headers: { persistent: "true" } });
  message.ack();
}

client.activate();
