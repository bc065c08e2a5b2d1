// SPDX-License-Identifier: Apache-2.0
// CPU per raw `get` of a bare batch stream, and of the same reads through web streams or Connect's gRPC
// transport, against `raw_get_stub.ts`. No variant has a region cache, deadlines or retries.
//
//   node bench/micro/transport_bench.ts [--rounds 7] [--seconds 0.3]

import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { Tikv } from "../../gen/tikvpb_pb.ts";
import { COMMANDS } from "../../src/rpc/commands/table.ts";
import { createHttp2Transport, type Http2Transport } from "../../src/rpc/http2/transport.ts";
import { benchKeys, type Call, measure } from "../harness/load.ts";
import { aligned, median } from "../harness/table.ts";
import { BareStream } from "../workloads/bare_stream.ts";
import { locateBareTarget } from "../workloads/bare_target.ts";

const [key = new Uint8Array()] = benchKeys();
const context = { regionId: 4n, regionEpoch: { confVer: 1n, version: 1n }, peer: { id: 5n, storeId: 1n } };
/** As in `BareStream`. */
const MAX_BATCH = 128;

/** Passes each gRPC message through a `WritableStream` or a `ReadableStream`. */
function withWebStreams(transport: Http2Transport): Http2Transport {
  const stream: Http2Transport["stream"] = (endpoint, path, handlers, options) => {
    let controller: ReadableStreamDefaultController<Uint8Array> | undefined;
    const responses = new ReadableStream<Uint8Array>({ start: (started) => void (controller = started) });
    const wire = transport.stream(endpoint, path, {
      // A queued message outlives the callback, so it cannot be a view of the receive buffer.
      onMessage: (message) => controller?.enqueue(new Uint8Array(message)),
      onClose: handlers.onClose,
    }, options);
    void responses.pipeTo(new WritableStream({ write: (message) => handlers.onMessage(message) }));
    const requests = new WritableStream<Uint8Array>({ write: (message) => void wire.send(message) })
      .getWriter();
    return {
      send: (message) => (void requests.write(message), true),
      end: () => wire.end(),
      cancel: (cause) => wire.cancel(cause),
    };
  };
  return Object.assign(Object.create(transport), {
    stream,
    connect: transport.connect.bind(transport),
    close: transport.close.bind(transport),
  });
}

/** Batches the calls of one turn on a `BatchCommands` stream of Connect. The stub responds in order. */
function connectBatches(client: ReturnType<typeof createClient<typeof Tikv>>): Call {
  const queued: ((response: unknown) => void)[] = [];
  const sent: typeof queued[] = [];
  let wake = (): void => {};
  let lastId = 0n;
  async function* requests(): Parameters<typeof client.batchCommands>[0] {
    for (;;) {
      if (queued.length === 0) await new Promise<void>((resolve) => wake = resolve);
      const batch = queued.splice(0, MAX_BATCH);
      sent.push(batch);
      yield {
        requestIds: batch.map(() => ++lastId),
        requests: batch.map(() => ({ cmd: { case: "RawGet", value: { context, key } } })),
      };
    }
  }
  (async () => {
    for await (const { responses } of client.batchCommands(requests())) {
      sent.shift()?.forEach((resolve, index) => resolve(responses[index]));
    }
    // The stream ends with an error when the benchmark closes the session.
  })().catch(() => {});
  return () => new Promise((resolve) => queued.push(resolve) === 1 && wake());
}

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "7" }, seconds: { type: "string", default: "0.3" } },
});
const stub = fileURLToPath(new URL("raw_get_stub.ts", import.meta.url));
const server = spawn(process.execPath, [stub], { stdio: ["ignore", "pipe", "inherit"] });
try {
  const address = `127.0.0.1:${Number(String((await once(server.stdout, "data"))[0]))}`;
  const target = await locateBareTarget(address);
  const bare = await BareStream.open(target);
  const streamed = await BareStream.open(target, withWebStreams(createHttp2Transport()));
  const sessionManager = new Http2SessionManager(`http://${address}`);
  const client = createClient(Tikv, createGrpcTransport({ baseUrl: `http://${address}`, sessionManager }));
  const variants: Readonly<Record<string, Call>> = {
    "callbacks": () => bare.call(COMMANDS.RawGet, { key }),
    "web streams": () => streamed.call(COMMANDS.RawGet, { key }),
    "Connect, batch stream": connectBatches(client),
    "Connect, unary": () => client.rawGet({ context, key }),
  };

  const rows = [["callers", ...Object.keys(variants).map((name) => `${name}, CPU µs`)]];
  for (const callers of [256, 1]) {
    const phase = { operation: "get", callers, seconds: Number(values.seconds), rate: 0 };
    const subjects = Object.entries(variants).map(([name, call]) => ({ name, call, times: [] as number[] }));
    // Round 0 only warms up.
    for (let round = 0; round <= Number(values.rounds); round++) {
      for (const { name, call, times } of subjects) {
        const { cpuUsPerOp } = await measure(name, call, phase);
        if (round > 0) times.push(cpuUsPerOp);
      }
    }
    const medians = subjects.map(({ times }) => median(times));
    const [base = NaN] = medians;
    rows.push([String(callers), ...medians.map((us) => `${us.toFixed(1)} (${(us / base).toFixed(2)})`)]);
  }
  console.log(aligned(rows));
  sessionManager.abort();
  await Promise.all([bare.close(), streamed.close()]);
} finally {
  server.kill();
}
