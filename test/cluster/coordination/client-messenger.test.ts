import { expect, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { createClientMessenger } from "../../../cluster/coordination/client-messenger.ts";
import { type ControllerMessage, controllerRegistry } from "../../../cluster/message/controller.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

const handler = {
  receive: () => {},
  handleRequest: async () => ({ message: { type: "notController" } as const }),
};

function messenger(secret: number): ReturnType<typeof createClientMessenger<ControllerMessage>> {
  return createClientMessenger(
    new Keyring(new Uint8Array(32).fill(secret)),
    {
      registry: controllerRegistry,
      handler,
    },
    REAL_MACHINE,
  );
}

test("uses a unique client name and needs the cluster key", async () => {
  const [daemon, client, wrongKey] = [messenger(1), messenger(1), messenger(2)];
  expect(client.self).toMatch(/^client\.[0-9a-f]{16}$/);
  expect(client.self).not.toBe(daemon.self);
  try {
    const address = await daemon.listen("127.0.0.1:0");
    const pending = [client, wrongKey].map((messenger) => {
      messenger.route(daemon.self, address);
      return messenger.request(
        daemon.self,
        { message: { type: "queryHealth" } },
        { timeoutMs: 500 },
      );
    });
    const [accepted, denied] = await Promise.allSettled(pending);
    expect(accepted).toMatchObject({ value: { message: { type: "notController" } } });
    expect(denied?.status).toBe("rejected");
  } finally {
    await Promise.all([daemon, client, wrongKey].map((messenger) => messenger.close(0)));
  }
});
