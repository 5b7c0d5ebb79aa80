// The types that several modules share. Only the type checker reads this file.

/** @typedef {Record<string, any>} Row An object of a response. mgmt/openapi.json has its fields. */
/** @typedef {Record<string, any>} Values The values of a form, by the names of its fields. */

/**
 * What app.js passes to a page.
 * @typedef {object} Context
 * @property {{ name: string, admin: boolean, policies: boolean, monitors: boolean }} user
 * @property {string[]} vhosts
 * @property {string} vhost The selected vhost, or "" for all.
 * @property {string} scope The selected vhost as the end of a path, or "".
 * @property {string} node The node that the browser is connected to.
 * @property {string[]} rest The segments of the address after the page's name.
 * @property {URLSearchParams} query
 * @property {() => void} refresh
 * @property {(query: URLSearchParams) => void} remember Puts the query into the address.
 * @property {(hash: string) => void} leave
 */

/**
 * @template [T=Row]
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => unknown} cell
 * @property {string} [sort] The field that sorts a list by this column.
 * @property {string} [class]
 * @property {boolean} [num] Aligned as a number.
 * @property {boolean} [extra] Hidden until the user chooses it.
 * @property {boolean} [phone] Also shown on a phone.
 * @property {boolean} [optional] Hidden on a phone.
 * @property {1000 | 1280} [minWidth] A list hides it in a narrower window, in px.
 */

export {};
