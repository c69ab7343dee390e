import { Duplex } from "node:stream";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { readServerName } from "../../../cluster/net/client-hello.ts";

test.each(["TLSv1.2", "TLSv1.3"] as const)(
  "a damaged %s hello yields a valid name or none",
  async (maxVersion) => {
    const hello = await new Promise<Buffer>((write) => {
      connect({ socket: new Duplex({ read() {}, write }), servername: "A.test", maxVersion });
    });
    expect(readServerName(hello)).toBe("a.test");
    const names = new Set<string | undefined>();
    for (let offset = 0; offset < hello.length; offset++) {
      names.add(readServerName(hello.subarray(0, offset)));
      for (const byte of [0, 1, 0x2a, 0x2e, 0xff])
        names.add(readServerName(Buffer.from(hello).fill(byte, offset, offset + 1)));
    }
    // X509Certificate.checkHost throws for a NUL, and treats a leading dot as a wildcard.
    for (const name of names) expect(name ?? "none").toMatch(/^\w[\w.-]*$/);
  },
);
