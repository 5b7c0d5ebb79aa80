// The column chooser of a list. Without a saved choice, "extra" columns are hidden, and a phone
// shows only the first column and the "phone" columns.
import { h } from "./dom.js";
import { formDialog } from "./form.js";

/**
 * @param {string} list @param {{ title: string, extra?: boolean, phone?: boolean }[]} all
 * @param {() => void} changed
 */
export function columnChooser(list, [first, ...rest], changed) {
  const key = `firemq.columns.${list}`;
  const saved = () => localStorage.getItem(key)?.split(",");
  const visible = () => [first, ...rest
    .filter((c) => saved()?.includes(c.title) ?? !c.extra)
    .map((c) => ({ ...c, optional: !c.phone && !saved() }))];
  const choose = () => {
    const shown = visible().filter((c) => !c.optional || innerWidth > 600).map((c) => c.title);
    formDialog("Columns", rest.map(({ title }) => ({ name: title, label: title, type: "checkbox", value: shown.includes(title) })), "Apply", (values) => {
      localStorage.setItem(key, Object.keys(values).filter((title) => values[title]).join());
      changed();
    });
  };
  return { visible, button: h("button", { type: "button", onclick: choose }, "Columns") };
}
