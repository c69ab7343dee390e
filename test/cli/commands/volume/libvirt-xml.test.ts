import { describe, expect, test } from "vitest";
import {
  chooseServer,
  formatDisk,
  parseServer,
} from "../../../../cli/commands/volume/libvirt-xml.ts";

test("a snapshot on a TLS server is a read-only disk that reconnects", () => {
  const disk = formatDisk({ name: "base", snapshot: "v1" }, parseServer("nbds://[fd00::1]"), "vdb");
  expect(disk).toBe(`<disk type='network' device='disk'>
  <driver name='qemu' type='raw' cache='none' discard='unmap'
          error_policy='stop' rerror_policy='stop'/>
  <source protocol='nbd' name='base@v1' tls='yes'>
    <host name='fd00::1' port='10809'/>
    <reconnect delay='3600'/>
  </source>
  <target dev='vdb' bus='virtio'/>
  <readonly/>
</disk>
`);
});

test.each([
  "h:1",
  "http://h:1",
  "nbd://",
  "nbd://h:0",
  "nbd://h:65536",
  "nbd://h/vm",
  "nbd://h'/>",
])("rejects the server %s", (url) =>
  expect(() => parseServer(url)).toThrow("Expected nbd://HOST:PORT"),
);

describe("the default server", () => {
  const loopback = { host: "a", publicUrl: "nbd://127.0.0.1:1" };
  const daemons = [
    { host: "c", publicUrl: "nbds://c:3" },
    { host: "b", publicUrl: "nbds://b:2" },
    loopback,
  ];

  test("is on the local host if possible", () => {
    expect(chooseServer(daemons, "a")).toEqual({ host: "127.0.0.1", port: 1, tls: false });
    expect(chooseServer(daemons, "c")).toEqual({ host: "c", port: 3, tls: true });
  });

  test("is never on the loopback interface of another host", () => {
    expect(chooseServer(daemons, "d")).toEqual({ host: "b", port: 2, tls: true });
    expect(() => chooseServer([loopback], "d")).toThrow(
      expect.objectContaining({ code: "REJECTED", message: expect.stringContaining("--server") }),
    );
  });
});
