// The support bundle: the daemon collects and redacts the files, and the browser packs them.
import { SLOW_MS, read, source } from "../api";
import { oxbow, stamp } from "../format";
import { action } from "../parts/dialog";

const BLOCK = 512;

/** A POSIX ustar archive. Names must fit into 100 bytes. */
function tar(files: { name: string; text: string }[]): Blob {
  const encoder = new TextEncoder();
  const octal = (value: number, digits: number) => value.toString(8).padStart(digits, "0");
  const parts = files.flatMap(({ name, text }) => {
    const [header, data] = [new Uint8Array(BLOCK), encoder.encode(text)];
    const put = (offset: number, field: string) => header.set(encoder.encode(field), offset);
    put(0, name);
    put(100, ["0000600", "0000000", "0000000", octal(data.length, 11), octal(Math.floor(Date.now() / 1000), 11), "        0"].join("\0"));
    put(257, "ustar\u000000");
    put(148, `${octal(header.reduce((sum, byte) => sum + byte, 0), 6)}\0`);
    return [header, data, new Uint8Array((BLOCK - (data.length % BLOCK)) % BLOCK)];
  });
  return new Blob([...parts, new Uint8Array(2 * BLOCK)]);
}

export const downloadSupport = () =>
  action({
    title: "Download a support bundle",
    verb: "Download",
    about: "It has the state, events and metrics of the node that answers, with names and addresses but no secrets. The command adds the logs and configuration of the host that runs it.",
    commands: () => [oxbow("support")],
    async run() {
      const top = `oxbow-support-${stamp()}`;
      const { files } = await read(source("/v1/support", {}), { timeoutMs: SLOW_MS });
      const archive = tar(files.map(({ name, text }) => ({ name: `${top}/${name}`, text })));
      const packed = await new Response(archive.stream().pipeThrough(new CompressionStream("gzip"))).blob();
      const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(packed), download: `${top}.tar.gz` });
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      return `Saved ${link.download}.`;
    },
  });
