// SPDX-License-Identifier: Apache-2.0
// A shared board on Bun. One live query serves every open page, and an outbox records a notification with each note.

import { codec, connect } from "@tikv/client";
import { live } from "@tikv/client/live";
import { defineLog } from "@tikv/client/log";

const client = await connect(process.env["PD_ADDRESS"] ?? "http://127.0.0.1:2379", { logger: console });
const notes = { key: codec.uint64, value: codec.utf8 };
const outbox = defineLog({ prefix: "board/outbox/", value: codec.json<{ text: string }>() });

const board = live(client, { prefix: "board/note/" }, async (reader) => {
  const latest = await reader.sub("board/note/", notes).scan({}, { reverse: true, limit: 20 }).toArray();
  return `data: ${JSON.stringify(latest.map(({ value }) => value))}\n\n`;
});

async function addNote(request: Request): Promise<Response> {
  const text = (await request.text()).trim();
  if (text === "" || text.length > 200) return new Response("Expected 1 to 200 characters", { status: 400 });
  await client.transaction((txn) => {
    txn.sub("board/note/", notes).put(txn.startTs, text);
    outbox.in(txn).append({ text });
  });
  return new Response(null, { status: 204 });
}

/** Applies backpressure, so a slow page skips to the latest board. */
function events(): Response {
  const results = board[Symbol.asyncIterator]();
  const stream = new ReadableStream<string>({
    async pull(controller): Promise<void> {
      const result = await results.next();
      if (!result.done) controller.enqueue(result.value.value);
    },
    cancel: async () => void await results.return?.(),
  });
  return new Response(stream, {
    headers: { "content-type": "text/event-stream", "cache-control": "no-store" },
  });
}

const server = Bun.serve({
  hostname: "127.0.0.1",
  port: Number(process.env["PORT"] ?? 3000),
  // Disables the idle timeout: the event stream is silent while the board is unchanged.
  idleTimeout: 0,
  maxRequestBodySize: 4_096,
  routes: {
    "/": () => new Response(Bun.file(new URL("index.html", import.meta.url))),
    "/notes": { POST: addNote },
    "/events": events,
  },
});
console.log(`Listening on ${server.url}`);

// At-least-once delivery: an entry is trimmed after it is sent, and a restart resumes at the oldest one.
for await (const { position, value } of outbox.follow(client)) {
  console.log(`notify ${position} ${JSON.stringify(value.text)}`);
  // If this fails, the next trim covers the entry.
  await outbox.trim(client, { through: position }).catch(console.error);
}
