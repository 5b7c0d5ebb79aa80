import js from "@eslint/js";
import globals from "globals";
import ts from "typescript-eslint";

export default [
  js.configs.recommended,
  ...ts.configs.recommended.map((config) => ({ ...config, files: ["**/*.{ts,mts,cts}"] })),
  { files: ["mgmt/ui/**", "test/ui/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["mgmt/ui/**"], languageOptions: { globals: globals.node } },
];
