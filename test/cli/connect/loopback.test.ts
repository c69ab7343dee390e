import { expect, test } from "vitest";
import { createProgram } from "../../../cli/program.ts";

/** The key file is read after the address check, so this error means that the check passed. */
const ACCEPTED = "cannot read the cluster key";
const REFUSED = "is a loopback address";

test.each([
  ["osd run", "192.0.2.1", REFUSED],
  ["osd run --listen localhost:0", "127.0.0.1,192.0.2.1/storage", REFUSED],
  ["osd run --listen [::1]:0", "[2001:db8::1]", REFUSED],
  ["osd run --listen 192.0.2.4:0 --heartbeat-listen 127.0.0.2:0", "192.0.2.1", REFUSED],
  ["controller --name a", "192.0.2.1", REFUSED],
  ["osd run", "localhost,127.0.0.2,[::1]", ACCEPTED],
  ["osd run --listen 192.0.2.4:0", "192.0.2.1", ACCEPTED],
  ["osd run --advertise 127.0.0.1", "192.0.2.1", ACCEPTED],
])("kelp %s with coordinator %s: %s", async (command, coordinator, message) => {
  const words = `${command} --coordinator ${coordinator} --key-file /nowhere/key --dir /nowhere`;
  const run = createProgram("1.2.3").parseAsync(words.split(" "), { from: "user" });
  await expect(run).rejects.toThrow(message);
});
