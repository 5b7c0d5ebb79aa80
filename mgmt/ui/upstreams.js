// Federation upstreams. Their passwords never become part of the page.
import { call, path } from "./api.js";
import { VHOST, text } from "./columns.js";
import { buttonRow, rowButton } from "./dom.js";
import { formDialog } from "./form.js";
import { pagedList } from "./list.js";
import { previewDialog } from "./preview.js";
import { createButton } from "./shovels.js";

/** @import { Column, Context, Values } from "./types.js" */

const UPSTREAM = "federation-upstream",
  MASK = "********";

// A URI can hold the password of its user, and in its query the password of a key file.
const SECRETS = [/(?<=^[^/]*\/\/[^:/]*:).*(?=@)/, /(?<=[?&]password=)[^&#]*/g];

/** @param {string} uri */
const masked = (uri) => SECRETS.reduce((text, secret) => text.replace(secret, MASK), uri);

/** @param {string} uri */
const address = (uri) => uri.replace(/\/\/.*@/, "//").replace(/[?#].*/, "");

/**
 * unmask restores the passwords in line i of the form.
 * @param {string} line
 * @param {number} i
 * @param {string[]} stored
 */
function unmask(line, i, stored) {
  const unchanged = [stored[i], ...stored].find((uri) => uri && masked(uri) === line);
  if (unchanged) return unchanged;
  return SECRETS.reduce(
    (text, secret) =>
      text.replace(secret, (typed) => {
        if (typed !== MASK) return typed;
        // Among several URIs, a guess could send a password to the wrong host.
        const password = stored.length === 1 ? stored[0].match(secret)?.[0] : undefined;
        if (password === undefined)
          throw new Error(`Enter the password of the changed URI in line ${i + 1}.`);
        return password;
      }),
    line,
  );
}

const OTHER_KEYS = {
  name: "more",
  label: "Other keys",
  type: "json",
  wide: true,
  placeholder: '{"max-hops": 2}',
};

/** @param {Context} ctx */
export const newUpstream = (ctx) =>
  createButton(
    ctx,
    "Upstream",
    UPSTREAM,
    [
      {
        name: "uri",
        label: "URI",
        required: true,
        wide: true,
        placeholder: "amqp://user:pass@host",
      },
      OTHER_KEYS,
    ],
    (v) => v,
  );

/** @param {Record<string, any>} upstream */
function edit({ vhost, name, value: { uri, ...keys } }) {
  const stored = [uri].flat();
  formDialog(
    `Edit ${name}`,
    [
      {
        name: "uris",
        label: "URI",
        type: "text",
        required: true,
        wide: true,
        value: stored.map(masked).join("\n"),
        hint: `One URI per line. Leave ${MASK} to keep a password.`,
      },
      { ...OTHER_KEYS, rows: 5, value: JSON.stringify(keys, null, 2) },
    ],
    "Save",
    async (/** @type {Values} */ { uris, more }) => {
      const list = uris
        .trim()
        .split(/\s*\n\s*/)
        .map((/** @type {string} */ line, /** @type {number} */ i) => unmask(line, i, stored));
      const value = { ...more, uri: list.length > 1 || Array.isArray(uri) ? list : list[0] };
      await call("PUT", path("parameters", UPSTREAM, vhost, name), {
        body: { value },
        headers: { "If-Match": "*" },
      }).catch((e) =>
        Promise.reject(e.status === 412 ? new Error(`Upstream ${name} has been deleted.`) : e),
      );
      return "Upstream saved.";
    },
  );
}

/** The address bar holds the state of the list of links, so this list keeps its own.
 * @param {Context} ctx */
export const upstreamList = (ctx) =>
  pagedList(
    { ...ctx, query: new URLSearchParams("size=25"), remember() {} },
    {
      title: "Upstream list",
      what: "upstreams",
      sort: "name",
      empty: "No upstreams.",
      where: () => `/parameters/${UPSTREAM}${ctx.scope}`,
      query: { paginate: true },
      columns: /** @satisfies {Column[]} */ ([
        text("Name", "name", { class: "name" }),
        VHOST,
        {
          title: "URI",
          class: "source",
          optional: true,
          cell: (u) => [u.value.uri].flat().map(address).join(", "),
        },
        {
          title: "Actions",
          class: "act",
          cell: (u) =>
            buttonRow(
              rowButton("Edit", u.name, () => edit(u)),
              rowButton("Delete", u.name, () => remove(u)),
            ),
        },
      ]),
    },
  );

/** @param {Record<string, any>} upstream */
function remove({ vhost, name }) {
  previewDialog({
    title: `Delete ${name}`,
    verb: "Delete",
    text: "Its links stop.",
    request: () => ({ method: "DELETE", where: path("parameters", UPSTREAM, vhost, name) }),
    done: () => "Done.",
  });
}
