import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { HandleSigner } from "../../../fs/nfs/handles.ts";

const createSigner = () => new HandleSigner({ id: "test", secret: utf8("secret") });

test("a cached MAC is not used for another inode in the same slot (invariant F5)", () => {
  const signer = createSigner();
  for (const other of [1 + 64, 1 + 2 ** 8, 1 + 2 ** 48]) {
    const genuine = createSigner().sign({ ino: other });
    const forged = signer.sign({ ino: 1 });
    forged.set(genuine.subarray(0, 9));
    expect([signer.verify(forged), signer.verify(genuine)?.ino]).toEqual([undefined, other]);
  }
});
