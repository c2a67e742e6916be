// Writes the console's files into the folder given. scripts/console runs this.
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import process from "node:process";
import { buildSync } from "esbuild";

const outdir = process.argv[2];
cpSync("static", outdir, { recursive: true });
const notices = ["preact", "uplot"].map((name) => `${name}\n\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}`);
writeFileSync(`${outdir}/licenses.txt`, notices.join("\n\n"));
buildSync({
  entryPoints: { console: "src/main.tsx" },
  outdir,
  bundle: true,
  minify: true,
  banner: { js: "// Includes Preact and uPlot: see licenses.txt." },
  target: ["es2022", "chrome111", "firefox114", "safari16.4"],
  jsx: "automatic",
  jsxImportSource: "preact",
  logLevel: "warning",
});
