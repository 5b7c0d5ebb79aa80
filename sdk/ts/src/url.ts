// Connection URLs.
import { InvalidError } from "./errors.js";
import { type LoginOptions, loginOptions } from "./login.js";

/** Where to connect, and as whom. */
export interface Address extends Readonly<LoginOptions> {
  readonly scheme: "fire" | "fires" | "ws" | "wss";
  readonly host: string; // an IPv6 address without its brackets
  readonly port: number;
  readonly path: string; // of the WebSocket endpoint; "" for fire and fires
  readonly user: string;
  readonly password: string;
  readonly vhost: string;
}

const ports = { fire: 5673, fires: 5674, ws: 15672, wss: 15671 };

// The URL class reads only known schemes the same everywhere, and leaves out a default port of its own
// (80, 443): scheme and authority are taken apart here.
const shape = /^([a-z][a-z0-9+.-]*):\/\/(?:([^/?#@]*)@)?(\[[0-9a-f:.]+\]|[^/?#@:[\]]*)(?::([^/?#]*))?([^?#]*)(\?[^#]*)?(#.*)?$/is;

/**
 * parseURL reads a connection URL:
 *
 *     fire://user:password@host:5673/vhost         over TCP
 *     fires://user:password@host:5674/vhost        over TLS
 *     ws://user:password@host:15672/fire?vhost=v   over WebSocket
 *     wss://user:password@host:15671/fire?vhost=v  over WebSocket and TLS
 *
 * User and password default to guest, the port to the one above, the path of a WebSocket to /fire and the
 * vhost to "/". The query can also set auth and compression. Errors never contain the password.
 */
export function parseURL(url: string): Address {
  const parts = shape.exec(url);
  if (parts === null) throw new InvalidError("the URL can't be read: percent-encode special characters in its user and password");
  const [, given = "", login, host = "", portText, path = "", query = "", fragment] = parts;
  const scheme = given.toLowerCase();
  if (scheme === "amqp" || scheme === "amqps") {
    throw new InvalidError(`${scheme}:// is for AMQP clients; use fire://, fires://, ws:// or wss://`);
  }
  if (scheme !== "fire" && scheme !== "fires" && scheme !== "ws" && scheme !== "wss") {
    throw new InvalidError("the URL must start with fire://, fires://, ws:// or wss://");
  }
  if (host === "" || !/^(\[[0-9a-f:.]+\]|[a-z0-9._~%-]+)$/i.test(host)) throw new InvalidError("the URL has no valid host");
  if (fragment !== undefined) throw new InvalidError(`a ${scheme}:// URL must not have a fragment: write # in a vhost as %23`);
  let port = ports[scheme];
  if (portText !== undefined && portText !== "") {
    port = /^\d{1,5}$/.test(portText) ? Number(portText) : 0;
    if (port < 1 || port > 65535) throw new InvalidError("the port is not between 1 and 65535");
  }
  const [user, password] = credentials(login ?? "");
  const webSocket = scheme === "ws" || scheme === "wss";
  const parameters = parseQuery(scheme, query, webSocket);
  return {
    scheme,
    host: host.replace(/^\[|\]$/g, ""),
    port,
    path: !webSocket ? "" : path === "" || path === "/" ? "/fire" : path,
    user: user === "" ? "guest" : user,
    password: password === "" ? "guest" : password,
    vhost: (webSocket ? parameters["vhost"] : decoded(path.slice(1))) || "/",
    ...loginOptions(parameters),
  };
}

/** parseURLs is parseURL for a URL that may list several hosts, as in fire://a,b:5683,c/vhost. */
export function parseURLs(url: string): Address[] {
  const [, before = "", list = "", after = ""] = /^([^/]*\/\/(?:[^/?#]*@)?)([^/?#]*)(.*)$/s.exec(url) ?? [];
  if (!list.includes(",")) return [parseURL(url)];
  return list.split(",").map((host) => {
    if (host === "" || host.endsWith(":")) throw new InvalidError("invalid host list: use one URL with HOST:PORT,HOST:PORT");
    return parseURL(before + host + after);
  });
}

function credentials(login: string): [string, string] {
  const colon = login.indexOf(":");
  return colon < 0 ? [decoded(login), ""] : [decoded(login.slice(0, colon)), decoded(login.slice(colon + 1))];
}

function parseQuery(scheme: string, query: string, webSocket: boolean): Record<string, string> {
  const names = webSocket ? ["vhost", "auth", "compression"] : ["auth", "compression"];
  const parameters: Record<string, string> = {};
  for (const [name, value] of new URLSearchParams(query)) {
    if (!names.includes(name) || name in parameters) {
      const hint = webSocket ? "" : "; the vhost is its path";
      throw new InvalidError(`the query of a ${scheme}:// URL can set only ${names.join(", ")}, once each${hint}`);
    }
    parameters[name] = value;
  }
  return parameters;
}

function decoded(s: string): string {
  try {
    return decodeURIComponent(s);
  } catch {
    throw new InvalidError("the URL has invalid percent-encoding");
  }
}
