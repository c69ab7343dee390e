import { expect, test } from "vitest";
import { cliMessenger } from "../../../cli/connect/cli-messenger.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";

const handler = {
  receive: () => {},
  answer: async () => ({ message: { type: "notController" } as const }),
};

function messenger(secret: number): ReturnType<typeof cliMessenger<ControllerMessage>> {
  return cliMessenger(new Uint8Array(32).fill(secret), { registry: controllerRegistry, handler });
}

test("who has the cluster's key is answered, under a name of its own", async () => {
  const [daemon, client, stranger] = [messenger(1), messenger(1), messenger(2)];
  expect(client.self).toMatch(/^client\.[0-9a-f]{16}$/);
  expect(client.self).not.toBe(daemon.self);
  try {
    const address = await daemon.listen("127.0.0.1:0");
    const asking = [client, stranger].map((messenger) => {
      messenger.route(daemon.self, address);
      return messenger.request(daemon.self, { message: { type: "askHealth" } }, { timeoutMs: 500 });
    });
    const [answered, refused] = await Promise.allSettled(asking);
    expect(answered).toMatchObject({ value: { message: { type: "notController" } } });
    expect(refused?.status).toBe("rejected");
  } finally {
    await Promise.all([daemon, client, stranger].map((messenger) => messenger.close(0)));
  }
});
