// The repository has no node_modules. `.ci/lint` names the linters' own in NODE_PATH, which only `require` reads.
import { createRequire } from "node:module";

const js = createRequire(import.meta.url)("@eslint/js");

export default [
  js.configs.recommended,
  // tsc knows the browser's globals, and reports undefined names.
  { files: ["**/*.js"], languageOptions: { sourceType: "script" }, rules: { "no-undef": "off" } },
];
