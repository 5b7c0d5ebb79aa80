// The entry point for Node.js: fire://, fires://, ws:// and wss://.
import type { ConnectionOptions } from "node:tls";
import { WebSocket } from "ws";

import { Client, type ConnectOptions } from "./client.js";
import { maxDelivery } from "./frames.js";
import { StreamTransport } from "./stream.js";
import type { Dial } from "./transport.js";
import { type Socket, socketURL, WebSocketTransport } from "./websocket.js";
import { zstd } from "./zstd.js";

export * from "./shared.js";

// The largest delivery may arrive in pieces of 1 KiB.
const webSocketLimits = { maxPayload: maxDelivery, maxFragments: maxDelivery >> 10, maxBufferedChunks: maxDelivery >> 10 };

export interface NodeConnectOptions extends ConnectOptions {
  /** For fires:// and wss://, such as { ca: readFileSync("ca.pem") }. */
  tls?: ConnectionOptions | undefined;
}

/**
 * Connects to a broker.
 *
 *     const client = await connect("fire://localhost");
 *
 * Rejects with a ServerError when the broker refuses the user or the vhost, and with a ClosedError or a
 * TimeoutError when it can't be reached.
 */
export function connect(url: string, options: NodeConnectOptions = {}): Promise<Client> {
  const dial: Dial = (address, receiver) => {
    if (address.scheme === "fire" || address.scheme === "fires") return new StreamTransport(address, receiver, options.tls);
    const socket = new WebSocket(socketURL(address), { ...options.tls, perMessageDeflate: false, ...webSocketLimits });
    // A large message on a slow link can take longer than the heartbeat timeout. A listener before
    // "open" would take data from the library.
    socket.once("upgrade", (response) => socket.once("open", () => response.socket.on("data", () => receiver.progressed())));
    return new WebSocketTransport(socket as Socket, receiver, () => socket.terminate());
  };
  return Client.connect(dial, url, options, zstd);
}
