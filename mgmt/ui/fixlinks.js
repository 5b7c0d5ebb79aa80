// The pages that have the same action as a command in a health finding.
import { link } from "./dom.js";

/** @import { Context } from "./types.js" */

/** @param {string[]} command */
function vhostOf(command) {
  const at = command.slice(0, -1).indexOf("--vhost"); // the last word is a name or a placeholder
  return at < 0 ? "/" : command[at + 1];
}

/** Returns the page of the queue that a command ends with. @param {string[]} command */
export const queueOf = (command) => link("queues", vhostOf(command), command[command.length - 1]);

/**
 * Returns the words that replace 'run "COMMAND"', or undefined if the user needs the command.
 * @param {string[]} command @param {Context["user"]} user
 * @returns {{ before: string, text: string, href: string, after?: string } | undefined}
 */
export function actionOf(command, user) {
  const [tool, verb] = command;
  if (tool !== "ctl") return undefined;
  if (verb === "purge") {
    return {
      before: "purge them on ",
      text: "the queue's page",
      href: queueOf(command),
      after: command[2] === "--permanent" ? ", and bypass the trash" : "",
    };
  }
  if (!user.admin) return undefined;
  const [owner, limit] = command.slice(-3); // a placeholder for the value follows
  const query = `?${new URLSearchParams({ limit })}`;
  if (verb === "set-vhost-limit") {
    const href = link("usage", vhostOf(command)) + query;
    return { before: "", text: `set the vhost's ${limit}`, href };
  }
  if (verb === "set-user-limit") {
    const href = link("admin", "users", owner) + query;
    return { before: "", text: `set the user's ${limit}`, href };
  }
  return undefined;
}
