// A load balancer on loopback, which sends each request to the next node.
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import type { Daemon } from "./cluster";

export interface Balancer {
  url: string;
  /** It has no health check: a dead node gets its turn, and the browser a 502, until it is taken out of this list. */
  nodes: Daemon[];
  /** The nodes that have answered a request to the API with success. */
  answered: Set<string>;
}

export async function balancer(nodes: Daemon[]): Promise<Balancer> {
  const self: Balancer = { url: "", nodes, answered: new Set() };
  let turn = 0;
  const server = createServer((from, to) => {
    const node = self.nodes[turn++ % self.nodes.length] as Daemon;
    const onward = request({ host: "127.0.0.1", port: node.apiPort, path: from.url, method: from.method, headers: from.headers, agent: false }, (answer) => {
      if (from.url?.startsWith("/v1/") && answer.statusCode === 200) self.answered.add(node.name);
      answer.on("error", () => to.destroy()).pipe(to.writeHead(answer.statusCode ?? 502, answer.headers));
    });
    from.pipe(onward.on("error", () => (to.headersSent ? to.destroy() : to.writeHead(502).end("<h1>Bad gateway</h1>"))));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  self.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  return self;
}
