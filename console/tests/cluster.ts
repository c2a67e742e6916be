// Three real daemons and a real browser, for the tests, the screenshots and the benchmark.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { createServer } from "node:net";
import { delimiter, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { type Browser, chromium } from "playwright-core";
import type { Schemas } from "../src/api";

// scripts/console runs everything from console/.
const PROGRAMS = resolve("..", process.env.OXBOW_BUILD ?? "build/release", "cmd");
export const LIMIT_MS = 60_000;

export const run = promisify(execFile);
const children = new Set<ChildProcess>();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(130));

/** It ends with this process at the latest. */
export function background(program: string, words: string[], log?: string): ChildProcess {
  const output = log ? openSync(log, "a") : "ignore";
  const child = spawn(program, words, { stdio: ["ignore", output, output] });
  children.add(child);
  child.on("exit", () => children.delete(child));
  return child;
}

/** This machine lacks something that the test needs. */
export class Skipped extends Error {}

const SKIPPED_STATUS = 77; // as in tests/harness.py

/** Runs a server that prints one line when it is ready, and stops at the end of its input. */
export async function withServer(program: string, words: string[], use: (line: string) => Promise<void>): Promise<void> {
  const child = spawn(program, words, { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  try {
    const failed = ended.then(([status]) => Promise.reject(status === SKIPPED_STATUS ? new Skipped("its server is not installed") : new Error(`${program} did not start`)));
    const [line] = (await Promise.race([once(createInterface(child.stdout), "line"), failed])) as [string];
    await use(line);
  } finally {
    child.stdin.end();
    await ended;
  }
}

export async function stop(child?: ChildProcess): Promise<void> {
  if (child && children.has(child)) await new Promise((done) => child.on("exit", done).kill("SIGKILL"));
}

export async function until<T>(what: string, condition: () => Promise<T> | T): Promise<NonNullable<T>> {
  for (const deadline = Date.now() + LIMIT_MS; Date.now() < deadline; await pause(100)) {
    const value = await condition();
    if (value) return value;
  }
  throw new Error(`waited in vain for ${what}`);
}

/** Below the range that the kernel hands out, so that a killed daemon finds it free again. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = 10_000 + Math.floor(Math.random() * 22_000);
    const isFree = await new Promise((done) => {
      const probe = createServer().on("error", () => done(false));
      probe.listen(port, "127.0.0.1", () => probe.close(() => done(true)));
    });
    if (isFree) return port;
  }
}

export class Daemon {
  process?: ChildProcess;
  readonly folder: string;
  readonly socket: string;
  readonly url: string;

  constructor(
    readonly name: string,
    top: string,
    readonly apiPort: number,
    private readonly options: string[],
  ) {
    this.folder = join(top, name.replace(/\W/g, "_"));
    this.socket = join(this.folder, "oxbow.sock");
    this.url = `http://127.0.0.1:${apiPort}/`;
    mkdirSync(this.folder);
  }

  async start(): Promise<void> {
    const words = ["--data-dir", this.folder, "--node", this.name, "--api", `tcp:127.0.0.1:${this.apiPort}`, ...this.options];
    this.process = background(join(PROGRAMS, "oxbowd"), words, join(this.folder, "oxbowd.log"));
    await until(`${this.name} to be ready`, () => this.oxbow("ready", "--wait", "5").catch(() => false));
  }

  kill = () => stop(this.process);

  /** The command line's JSON. */
  async oxbow<T = object>(...words: string[]): Promise<T> {
    const { stdout } = await run(join(PROGRAMS, "oxbow"), ["-s", this.socket, "-o", "json", ...words], { maxBuffer: 1 << 28 });
    return JSON.parse(stdout || "{}") as T;
  }

  /** Through the unix socket. Fails unless the answer is a success. */
  async api<T = object>(method: string, path: string, body?: object): Promise<T> {
    const asked = request({ socketPath: this.socket, method, path, headers: body && { "Content-Type": "application/json" } }).end(body && JSON.stringify(body));
    const [answer] = (await once(asked, "response")) as [IncomingMessage];
    const json = await text(answer);
    if ((answer.statusCode ?? 500) >= 300) throw new Error(`${method} ${path}: ${json}`);
    return JSON.parse(json || "{}") as T;
  }

  /** Undefined if the token is refused. */
  async roleOf(token: string): Promise<string | undefined> {
    const answer = await fetch(`${this.url}v1/session`, { headers: { Authorization: `Bearer ${token}` } });
    return answer.status === 401 ? undefined : ((await answer.json()) as Schemas["Session"]).role;
  }

  /** Runs a command line as a shell reads it. */
  shell = (line: string) => run("sh", ["-ec", line], { env: { ...process.env, PATH: PROGRAMS + delimiter + process.env.PATH, OXBOW_SOCKET: this.socket } });
  volume = (name: string) => this.oxbow<Schemas["Volume"]>("volume", "show", name);
  link = async (...words: string[]) => (await this.oxbow<{ link: string }>("ui", ...words)).link;
  nbd = (volume: string) => `nbd+unix:///${volume}?socket=${join(this.folder, "nbd.sock")}`;
  io = (volume: string, command: string) => run("qemu-io", ["-f", "raw", "-c", command, this.nbd(volume)]);
}

export interface Cluster {
  folder: string;
  nodes: [Daemon, Daemon, Daemon];
}

/** Its files are kept if `use` fails. */
export async function withCluster(use: (cluster: Cluster) => Promise<void>, { poolSize = "16G", zone = "rack-" } = {}): Promise<void> {
  const folder = mkdtempSync(join(process.env.OXBOW_SCRATCH ?? "/var/tmp", "oxbow-console."));
  const nodes: Daemon[] = [];
  writeFileSync(join(folder, "master.key"), randomBytes(32).toString("hex"), { mode: 0o600 });
  try {
    for (const letter of "abc") {
      const options = ["--metastore", `sqlite:${folder}/metastore.db`, "--nvme", `tcp:127.0.0.1:${await freePort()}`, "--zone", zone + letter, "--fail-over", "6", "--copy-timeout", "5", "--copy-grace", "1"];
      const node = new Daemon(`node-${letter}`, folder, await freePort(), [...options, "--master-key-file", join(folder, "master.key")]);
      nodes.push(node);
      await node.start();
      await node.oxbow("pool", "create", join(node.folder, "ssd1"), "--name", "ssd1", "--size", poolSize);
    }
    for (const node of nodes) await until("three pools", async () => (await node.oxbow<Schemas["PoolRecordList"]>("node", "pools")).pools.length === 3);
    await use({ folder, nodes: nodes as Cluster["nodes"] });
  } catch (error) {
    console.error(`left for you to look at: ${folder}`);
    throw error;
  } finally {
    await Promise.all(nodes.map((node) => node.kill()));
  }
  rmSync(folder, { recursive: true });
}

export async function withBrowser(use: (browser: Browser) => Promise<void>): Promise<void> {
  const found = (process.env.PATH ?? "").split(delimiter).flatMap((folder) => ["chromium", "chromium-browser"].map((name) => join(folder, name)));
  const executablePath = process.env.OXBOW_CHROMIUM ?? found.find(existsSync);
  if (!executablePath) {
    console.log("chromium was not found on PATH or in OXBOW_CHROMIUM");
    process.exit(77);
  }
  // The browser can reach loopback and nothing else. console.test stands for a host that is not localhost.
  const args = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server"];
  const browser = await chromium.launch({ executablePath, args: [...args, "--host-resolver-rules=MAP console.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });
  try {
    await use(browser);
  } finally {
    await browser.close();
  }
}
