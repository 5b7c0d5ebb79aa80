// The choices of a login, which are both options of connect and parameters of a URL.
import { InvalidError } from "./errors.js";

const choices = { auth: ["plain", "scram", "scram-sha-256", "scram-sha-512"], compression: ["none", "zstd"] } as const;

export interface LoginOptions {
  /** SCRAM does not send the password, and verifies the broker. Default: the URL's parameter, or "plain". */
  auth?: (typeof choices.auth)[number] | undefined;
  /** "zstd" is unavailable in browsers. Default: the URL's parameter, or "none". */
  compression?: (typeof choices.compression)[number] | undefined;
}

/** Validates and returns the choices that are set. */
export function loginOptions(given: { auth?: unknown; compression?: unknown }): LoginOptions {
  const options: Record<string, unknown> = {};
  for (const name of ["auth", "compression"] as const) {
    if (given[name] === undefined) continue;
    if (!choices[name].some((choice) => choice === given[name])) throw new InvalidError(`${name} must be one of ${choices[name].join(", ")}`);
    options[name] = given[name];
  }
  return options;
}

export function usesScram({ auth = "plain" }: LoginOptions): boolean {
  return auth !== "plain";
}
