// MQTT.js as an echo client of reconnect_test.go: echo.js TCP_ADDRESS WEBSOCKET_ADDRESS.
import mqtt from "mqtt";

const [tcp, web] = process.argv.slice(2);
for (const [protocolVersion, url] of [[4, `mqtt://${tcp}`], [5, `ws://${web}/ws`]]) {
  const clientId = `js${protocolVersion}`;
  const client = mqtt.connect(url, {
    protocolVersion, clientId, clean: false, resubscribe: false, reconnectPeriod: 100,
    properties: { sessionExpiryInterval: 3600 },
  });
  client.on("error", (error) => console.error(clientId, error.message));
  client.on("message", (_, payload) => client.publish(`echo/out/${clientId}`, payload, { qos: 1 }));
  client.subscribe("echo/in", { qos: 1 });
}
