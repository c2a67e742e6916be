// Writes the console's files into the folder given. scripts/console runs this.
import { cpSync } from "node:fs";
import process from "node:process";
import { buildSync } from "esbuild";

const outdir = process.argv[2];
cpSync("static", outdir, { recursive: true });
buildSync({
  entryPoints: { console: "src/main.tsx" },
  outdir,
  bundle: true,
  minify: true,
  target: ["es2022", "chrome111", "firefox114", "safari16.4"],
  jsx: "automatic",
  jsxImportSource: "preact",
  logLevel: "warning",
});
