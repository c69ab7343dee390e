import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { type PeerName, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { type EarlyMessenger, earlyMessenger } from "../../../cluster/net/early-messenger.ts";
import type { TransportHandler } from "../../../cluster/net/transport.ts";
import type { MessageOf, Registry } from "../../../cluster/wire/registry.ts";

type Message = MessageOf<typeof controllerRegistry>;

const KEY = new Uint8Array(randomBytes(32));

interface Early extends EarlyMessenger<Message> {
  /** Resolves when the first message is here, on its way to whoever serves. */
  readonly arrival: Promise<void>;
}

function early(name: PeerName): Early {
  const fail = (error: unknown): never => {
    throw error;
  };
  let arrived = (): void => {};
  const arrival = new Promise<void>((resolve) => {
    arrived = resolve;
  });
  const registry: Registry<Message> = {
    ...controllerRegistry,
    decode: (id, control) => {
      arrived();
      return controllerRegistry.decode(id, control);
    },
  };
  const made = earlyMessenger({ name, clusterKey: KEY, registry, log: SILENT_LOG, fail });
  return { ...made, arrival };
}

test("whoever asks before there is somebody to answer waits, and later ones do not", async () => {
  const osd = peerName("osd.1");
  const [asked, asking] = [early(osd), early(peerName("client.a"))];
  try {
    asking.messenger.route(osd, await asked.messenger.listen("127.0.0.1:0"));
    const ask = () => asking.messenger.request(osd, { message: { type: "askStatus" } });
    const first = ask();
    await asked.arrival;
    const seen: string[] = [];
    const handler: TransportHandler<Message> = {
      receive: () => {},
      answer: async ({ message }) => {
        seen.push(message.type);
        return { message: { type: "notController" } };
      },
    };
    expect(asked.attach(handler)).toBe(asked.messenger);
    expect((await first).message.type).toBe("notController");
    expect((await ask()).message.type).toBe("notController");
    expect(seen).toEqual(["askStatus", "askStatus"]);
  } finally {
    await Promise.all([asked.messenger.close(0), asking.messenger.close(0)]);
  }
});

test("a message without an answer is handled once, whenever it comes", async () => {
  const osd = peerName("osd.1");
  const [told, telling] = [early(osd), early(peerName("client.a"))];
  try {
    telling.messenger.route(osd, await told.messenger.listen("127.0.0.1:0"));
    const tell = () => telling.messenger.send(osd, { message: { type: "askHealth" } });
    let count = 0;
    tell();
    await told.arrival;
    const both = new Promise<void>((resolve) => {
      told.attach({
        receive: () => {
          count += 1;
          if (count === 1) tell();
          else resolve();
        },
        answer: () => Promise.reject(new Error("nobody asks")),
      });
    });
    await both;
    expect(count).toBe(2);
  } finally {
    await Promise.all([told.messenger.close(0), telling.messenger.close(0)]);
  }
});
