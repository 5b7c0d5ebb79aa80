// Accessibility and layout checks. Set SCREENSHOTS to a folder to keep images.
import assert from "node:assert/strict";

import axe from "axe-core";

/** @param {import("playwright-core").Page} page @param {string} state */
export async function checkPage(page, state) {
  if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
  const problems = [];
  for (const [width, colorScheme] of [[390, "dark"], [1366, "light"]]) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.waitForFunction(() => !document.querySelector(".loading, .stale") && document.getAnimations().length === 0);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${state}-${width}.png`, fullPage: true });
    const violations = await page.evaluate("axe.run({ preload: false, resultTypes: ['violations'] }).then((r) => r.violations)");
    problems.push(...violations.flatMap((v) => v.nodes.map((n) => `${state}, ${width} px: ${v.id}: ${n.html} ${n.failureSummary}`)));
    if (await page.evaluate("document.documentElement.scrollWidth > innerWidth")) problems.push(`${state}, ${width} px: horizontal overflow`);
  }
  assert.equal(problems.length, 0, problems.join("\n"));
}
