// The columns of tables and lists.
import { button, bytes, num, rate, wrappable } from "./dom.js";
import { formDialog } from "./form.js";

/** @import { Column, Row, Values } from "./types.js" */

/**
 * @param {(value: any) => string} format @param {boolean} numeric
 * @returns {(title: string, field: string, more?: Partial<Column>) => Column}
 */
const column =
  (format, numeric = true) =>
  (title, field, more) => ({
    title,
    sort: field,
    num: numeric,
    cell: (row) => format(field.split(".").reduce((o, key) => o?.[key], row)),
    ...more,
  });

// These columns show one field of a row, and a list can be sorted by it.
export const text = column((v) => v, false),
  count = column(num),
  size = column(bytes),
  perSecond = column(rate);

/** @param {Column["cell"]} cell */
export const actionColumn = (cell) => ({ title: "Actions", class: "act", cell });

/** A vhost's name wraps early, to leave the room to the other columns. @param {Row} row */
export const vhostCell = (row) => wrappable(row.vhost ?? "", 12);

export const VHOST = text("Vhost", "vhost", { cell: vhostCell }),
  PHONE = { phone: true },
  OPTIONAL = { class: "optional" };

// Browsers have saved choices of columns under these earlier titles.
const RENAMED = new Map([
  ["Size", ["Stored bytes", "Body bytes"]],
  ["Stored", ["Messages"]],
]);

/**
 * Without a saved choice, "extra" columns are hidden, and a phone shows only the first column and
 * the "phone" columns. A narrow window hides the columns whose minWidth it lacks.
 * @param {string} list @param {Column[]} all
 * @param {() => void} changed
 */
export function columnChooser(list, [first, ...rest], changed) {
  const key = `firemq.columns.${list}`;
  const saved = () =>
    localStorage
      .getItem(key)
      ?.split(",")
      .flatMap((title) => RENAMED.get(title) ?? title);
  const visible = () => [
    first,
    ...rest
      .filter((c) => saved()?.includes(c.title) ?? !c.extra)
      .map((c) => ({ ...c, optional: !c.phone && !saved() })),
  ];
  const choose = () => {
    const shown = visible()
      .filter((c) => !c.optional || innerWidth >= (c.minWidth ?? 601))
      .map((c) => c.title);
    formDialog(
      "Columns",
      rest.map(({ title }) => ({
        name: title,
        label: title,
        type: "checkbox",
        value: shown.includes(title),
      })),
      "Apply",
      (/** @type {Values} */ values) => {
        localStorage.setItem(
          key,
          Object.keys(values)
            .filter((title) => values[title])
            .join(),
        );
        changed();
      },
    );
  };
  return { visible, button: button("Columns", choose) };
}
