import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  { ignores: ["src/api.gen.ts", "tests/out"] },
  js.configs.recommended,
  ...typescript.configs.recommended,
  {
    rules: {
      eqeqeq: "error",
      // Users' text stays text.
      "no-restricted-syntax": [
        "error",
        { selector: "JSXAttribute[name.name='dangerouslySetInnerHTML']", message: "Render text, never HTML." },
        { selector: "MemberExpression[property.name=/^(innerHTML|outerHTML|insertAdjacentHTML)$/]", message: "Render text, never HTML." },
      ],
    },
  },
];
