import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["**/*.mjs"], languageOptions: { globals: globals.nodeBuiltin } },
  // The console looks for control characters on purpose, to tell binary data from text.
  { files: ["**/*.js"], languageOptions: { globals: globals.browser }, rules: { "no-control-regex": "off" } },
];
