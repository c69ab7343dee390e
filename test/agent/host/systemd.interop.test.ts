/** `kelp bootstrap --systemd` under a real systemd, in a container with its own users and network. */
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { SERVICE_ROLES } from "../../../cluster/coordination/paths.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory, useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";

const { KELP_LONG } = process.env;
const WAIT = { timeout: 120_000, interval: 250 };
const TIMEOUT_MS = 300_000;
const ADDRESS = "198.18.0.1";
const FLOATING_IP = "198.19.0.100";
const CREDENTIAL = "/var/lib/kelp/tls/gateway.host1.pem";
const CREATE_ROOT = `
  chmod 755 .; mkdir -p usr etc/systemd/system opt/bin mnt/disk1 mnt/ssd var/lib var/log
  for each in bin sbin lib lib64; do ln -s usr/$each $each; done
  cp -L /etc/os-release /etc/passwd /etc/group /etc/login.defs /etc/hosts etc
  touch etc/machine-id; ln -s /opt/kelp/dist/cli/main.js opt/main.js
  printf '#!/bin/sh\\nexec node /opt/main.js "$@"' > opt/bin/kelp; chmod 755 opt/bin/kelp`;

let initPid = "";

/** Runs a script as root in the container. */
async function run(script: string): Promise<string> {
  const env = { PATH: "/opt/bin:/usr/sbin:/usr/bin", NO_COLOR: "1" };
  const args = ["--all", "--target", initPid, "sh", "-ec", script];
  return (await promisify(execFile)("nsenter", args, { env })).stdout.trim();
}

const pidOf = (role: string) => run(`pgrep -ou kelp-${role} -f 'main.js ${role} run'`);

const bindDashboardPort = (address = ADDRESS) =>
  run(`setpriv --reuid kelp-gateway python3 -c 'import socket
socket.create_server(("${address}", 9080), reuse_port=True)'`);

async function waitForService(): Promise<void> {
  const getDashboard = `curl -fsS --cacert /var/lib/kelp/tls/ca.pem https://${ADDRESS}:9080/`;
  await vi.waitFor(() => run(`${getDashboard}; kelp s3 ls s3://photos`), WAIT);
}

function useContainer(): void {
  const root = useTemporaryDirectory(beforeAll);
  let exited: Promise<unknown>;
  beforeAll(async () => {
    execFileSync("sh", ["-ec", CREATE_ROOT], { cwd: root });
    const binds = ["/usr", `${process.cwd()}:/opt/kelp`, `${process.execPath}:/opt/bin/node`];
    const options = `--machine=kelp${process.pid} --private-network --register=no --keep-unit --console=pipe --boot systemd.unit=basic.target`;
    const args = ["-D", root, ...binds.map((each) => `--bind-ro=${each}`), ...options.split(" ")];
    const env = { ...process.env, SYSTEMD_NSPAWN_API_VFS_WRITABLE: "network" };
    const nspawn = spawn("systemd-nspawn", args, { env, stdio: ["ignore", "ignore", "inherit"] });
    exited = once(nspawn, "exit");
    const probe = () => {
      initPid = `${execFileSync("pgrep", ["-xP", `${nspawn.pid}`, "systemd"])}`.trim();
      return run("systemctl is-active basic.target");
    };
    await vi.waitFor(probe, WAIT);
    await run(`ip link add storage type veth peer lan; ip link set storage up; ip link set lan up
      ip address add ${ADDRESS}/24 dev storage; ip address add 198.19.0.1/24 dev lan`);
  }, TIMEOUT_MS);
  afterAll(async () => {
    if (initPid !== "") process.kill(Number(initPid), "SIGKILL");
    await exited;
  });
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: TIMEOUT_MS }, () => {
  interopTool({ command: "systemd-nspawn", debianPackage: "systemd-container" })("systemd", () => {
    useContainer();

    test("N22: bootstrap refuses directories that a restart erases", async () => {
      await run(`mkdir -p /var/tmp/disk /mnt/memory; ln -s /var/tmp /mnt/link
        mount -t tmpfs none /mnt/memory`);
      for (const options of [
        "/mnt/link/disk",
        "/mnt/disk1 --metadata-disk /mnt/memory",
        "/mnt/disk1 --dir /mnt/link/host",
      ]) {
        const bootstrap = run(`kelp bootstrap --address ${ADDRESS} --systemd --disk ${options}`);
        await expect(bootstrap).rejects.toMatchObject({ code: 2 });
      }
      expect(await run("find /var/tmp/disk /mnt/disk1 /mnt/memory -mindepth 1")).toBe("");
    });

    test("resumes a killed bootstrap, and serves S3 on a privileged port", async () => {
      const bootstrap = `kelp bootstrap --name host1 --address ${ADDRESS} --port 443 --disk /mnt/disk1 --metadata-disk /mnt/ssd --systemd`;
      await run(`${bootstrap} & until [ -e /var/lib/kelp/mon.1/kelp ]; do kill -0 $!; sleep 0.05; done
        kill -9 $!; while pgrep -f '^/opt/bin/node'; do sleep 0.1; done; [ ! -e /var/lib/kelp/host.json ]`);
      expect(await run(bootstrap)).toContain("--disk DIR --systemd");
      await run(
        "kelp config set gateway access-log on; kelp bucket create s3://photos; kelp s3 cp /etc/passwd s3://photos/",
      );
      await expect.poll(() => run("cat /var/log/kelp-gateway/*.log"), WAIT).toContain("PutObject");
      expect(JSON.parse(await run("kelp host token ls --json"))).toMatchObject([{ usesLeft: 2 }]);
      const units = "/etc/systemd/system/kelp*";
      expect(await run(`systemd-analyze verify --recursive-errors=no ${units} 2>&1`)).toBe("");
      const analyze = "cd /etc/systemd/system; systemd-analyze security --offline=true";
      await run(`${analyze} --threshold=20 $(ls ./kelp*.service | grep -v address)`);
      // The network capabilities and packet sockets account for the difference.
      await run(`${analyze} --threshold=24 ./kelp-address.service`);
    });

    test("N22: the agent refuses directories that a restart erases", async () => {
      await run("install -d -o kelp /mnt/spare");
      for (const command of [
        "add host1:/var/tmp",
        "add host1:/mnt/link",
        "add host1:/mnt/spare --metadata-disk /mnt/memory",
        "replace 0 --disk /var/tmp --force",
      ])
        await expect(run(`kelp disk ${command}`)).rejects.toThrow("erase");
    });

    test("N23: kelp down asks before it stops the only monitor", async () => {
      await expect(run("kelp down")).rejects.toMatchObject({ code: 3 });
      await run("systemctl is-active kelp");
    });

    test("N8: kelp agent starts the service instead of running the daemons as root", async () => {
      await run("kelp down --yes; kelp agent --detach");
      await waitForService();
      expect(await run("stat -c %U /proc/$(cat /var/lib/kelp/agent.pid)/")).toBe("kelp");
      for (const role of SERVICE_ROLES) await vi.waitFor(() => pidOf(role), WAIT);
    });

    test.each(SERVICE_ROLES)("N8: the %s user reaches only its own credential", async (role) => {
      const pid = await pidOf(role);
      const visible = await run(
        `cd /proc/${pid}/root/var/lib/kelp; find * -type f ! -name '*.log' | sort`,
      );
      expect(visible.split("\n")).toEqual(["host.json", "tls/ca.pem", `tls/${role}.host1.pem`]);
      // These run outside the sandbox, so only the user's permissions stop them.
      const asUser = `setpriv --reuid kelp-${role} --regid kelp-${role} --init-groups`;
      const others = (await run("pgrep -f '^/opt/bin/node' -u kelp")).split("\n");
      others.push(await pidOf(role === "nbd" ? "nfs" : "nbd"));
      const attempts = [
        "cat /var/lib/kelp/key",
        "ls /var/lib/kelp/tls",
        "ls /mnt/disk1/store",
        "ls /mnt/ssd/osd-*/meta",
        "ln -s key /var/lib/kelp/keystone.json",
        `python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect("/run/kelp-nbd.sock")'`,
        `python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect("/run/kelp-disk.sock")'`,
        ...others.flatMap((other) => [`kill -USR1 ${other}`, `cat /proc/${other}/environ`]),
      ];
      for (const attempt of attempts)
        await expect(run(`${asUser} ${attempt}`), attempt).rejects.toThrow(/denied|not permitted/);
    });

    test("S7: kazoo needs a credential until the operator opens the port", async () => {
      const connect = (options = "") =>
        run(`python3 -c 'import kazoo.client
client = kazoo.client.KazooClient("${ADDRESS}:2181", use_ssl=True, ca="/var/lib/kelp/tls/ca.pem", ${options})
client.start(60); print(client.create("/app", sequence=True)); client.stop()'`);
      const send = `echo srvr | openssl s_client -quiet -connect ${ADDRESS}:2181 || true`;
      expect(await run(send)).toContain("refused");
      await run("kelp auth create app --role client --lifetime 3650d --out /mnt/app.pem");
      expect(await connect('certfile="/mnt/app.pem", keyfile="/mnt/app.pem"')).toContain("/app");
      await run(`kelp config set monitor anonymous-clients ${ADDRESS}`);
      expect(await connect()).toContain("/app");
    });

    test.runIf(KELP_LONG)(
      "S12: a renewal of root's certificate files needs no restart",
      async () => {
        const ca = await createThirdPartyCa("Operator CA");
        const renew = async (name: string) =>
          run(`mkdir -pm 700 /etc/acme; cd /etc/acme; ln -sf ${name}.pem live.pem
          echo '${await ca.issue(`CN=${name}`, { names: ["s3.kelp.test"] })}' > ${name}.pem`);
        const readSubject = () =>
          run(
            `openssl s_client -connect ${ADDRESS}:443 -servername s3.kelp.test < /dev/null | grep ^subject`,
          );
        await renew("first");
        const pid = await pidOf("gateway");
        const set = "kelp endpoint set --name s3.kelp.test --cert /etc/acme/$f --key /etc/acme/$f";
        await run(`for f in first.pem live.pem; do ${set}; done`);
        await expect.poll(readSubject, WAIT).toContain("first");
        await renew("second");
        await expect.poll(readSubject, WAIT).toContain("second");
        expect(await pidOf("gateway")).toBe(pid);
        expect(await run("stat -c '%U %a' /run/kelp-certificate-*")).toBe("kelp 600");
        await run("kelp endpoint rm --yes");
        expect(await run("find /run /etc/systemd -name 'kelp-certificate*.sock*'")).toBe("");
      },
    );

    test("N13: serves a floating address, whose keeper has only network privileges", async () => {
      const kelp = (...args: string[]) => run(`kelp ${args.join(" ")}`);
      const get = (url: string) => run(`curl -fsS -m 20 --cacert /var/lib/kelp/tls/ca.pem ${url}`);
      const waitForAddress = () =>
        vi.waitFor(() => get(`https://${FLOATING_IP}/healthcheck`), WAIT);
      await kelp(`endpoint set --name s3.example.test --address ${FLOATING_IP}/24`);
      await waitForAddress();
      await vi.waitFor(() => get(`https://${FLOATING_IP}:9080/`), WAIT);
      for (const port of [443, 9080])
        await expect(get(`-k https://198.19.0.1:${port}/healthcheck`)).rejects.toThrow(
          /curl: \((?:7|35)\)/,
        );
      await expect(bindDashboardPort(FLOATING_IP)).rejects.toThrow(/already in use/);
      expect(await run("cat /proc/sys/net/ipv4/ip_nonlocal_bind")).toBe("1");
      expect(await run("cat /proc/sys/net/ipv4/conf/all/promote_secondaries")).toBe("1");
      const status = await run("cat /proc/$(pgrep -nu kelp-address keepalived)/status");
      expect(status).toContain("CapBnd:\t0000000000003000");
      for (const attempt of [
        "kelp touch /run/kelp-address/keepalived.conf",
        "kelp-address cat /var/lib/kelp/key",
        `kelp-gateway python3 -c 'import socket; socket.socket(socket.AF_UNIX).connect("/run/kelp-address.sock")'`,
      ])
        await expect(run(`setpriv --reuid ${attempt}`), attempt).rejects.toThrow(/denied/);

      // The agent is stopped, so only systemd can remove the address.
      const agent = await run("pgrep -u kelp -f -- --supervised");
      await run(`keeper=$(pgrep -u kelp-address); kill -STOP ${agent} $keeper; kill -9 $keeper`);
      await expect.poll(() => run("ip address"), WAIT).not.toContain(FLOATING_IP);
      await run(`ip address flush dev lan; kill -CONT ${agent}`);
      const shows = /host1.*no interface/;
      const fix = () => run("ip address add 198.19.0.1/24 dev lan");
      await followAdvice(kelp, "ADDRESS_UNAVAILABLE", {
        shows,
        fix: () => followAdvice(kelp, "ADDRESS_DEGRADED", { shows, fix }),
      });
      await waitForAddress();
    });

    test.runIf(KELP_LONG)("the servers and the endpoint follow a key rotation", async () => {
      const [name, ca] = ["s3.example.test", await createThirdPartyCa("Operator CA")];
      await run(`cd /mnt; echo '${ca.pem}' > ca.pem
        echo '${await ca.issue("CN=operator", { names: [name] })}' > own.pem
        kelp endpoint set --cert own.pem --key own.pem; rm own.pem`);
      const get = `curl -fsS -m 20 --connect-to ::${FLOATING_IP}: --cacert`;
      // Only the cluster's CA covers the address. After --retire, ca.pem has only the new CA.
      const check = `${get} /mnt/ca.pem https://${name}/healthcheck
        ${get} /mnt/ca.pem https://${name}:9080/
        ${get} /var/lib/kelp/tls/ca.pem https://${FLOATING_IP}/healthcheck`;
      for (const options of ["", "--retire --yes"]) {
        await run(`kelp auth rotate-cluster-key /mnt/new.key --force ${options}`);
        await vi.waitFor(() => run(check), WAIT);
      }
      await expect.poll(() => run("kelp s3 ls s3://photos"), WAIT).toContain("passwd");
      for (const command of ["env", "dashboard"])
        expect(await run(`kelp ${command}`)).toContain(`https://${name}`);
    });

    test("N8: a server cannot take the dashboard's port from a stopped monitor", async () => {
      const main = await run("cat /var/lib/kelp/agent.pid");
      const children = "pgrep -u kelp -f 'main.js monitor|--supervised'";
      await run(
        `kill -STOP ${main}; kill -9 $(${children}); while ${children}; do sleep 0.1; done`,
      );
      await expect(bindDashboardPort()).rejects.toThrow(/already in use/);
      await run(`kill -CONT ${main}`);
      await waitForService();
    });

    test.each(KELP_LONG ? ["KILL", "TERM"] : ["KILL"])(
      "N8: the port stays taken while a server outlives SIG%s of the service",
      async (signal) => {
        const dropIns = "/run/systemd/system/kelp-gateway@.service.d";
        await run(`mkdir -p ${dropIns}; printf '[Service]\\nTimeoutStopSec=1d\\nExecStopPost=sleep 1d' > ${dropIns}/linger.conf
        systemctl daemon-reload; kill -${signal} $(cat /var/lib/kelp/agent.pid)
        while pgrep -u kelp || ! pgrep -u kelp-gateway sleep; do sleep 0.1; done`);
        await expect(bindDashboardPort()).rejects.toThrow(/already in use/);
        await run(`rm -r ${dropIns}; systemctl daemon-reload`);
        if (signal === "TERM") {
          await vi.waitFor(bindDashboardPort, WAIT);
          await run("systemctl start kelp");
        }
        await waitForService();
      },
    );

    test("a replaced credential reaches the server, and the agent renews it", async () => {
      const copy = `/proc/${await pidOf("gateway")}/root${CREDENTIAL}`;
      await run(`kelp auth create brief --role gateway --host ${ADDRESS} --lifetime 30s --out /mnt/brief.pem
        install -o kelp -m 600 /mnt/brief.pem ${CREDENTIAL}`);
      const [issued, read] = [await run("cat /mnt/brief.pem"), () => run(`cat ${copy}`)];
      await expect.poll(read, WAIT).toBe(issued);
      await expect.poll(read, WAIT).not.toBe(issued);
      expect(await run(`cat ${CREDENTIAL}`)).not.toBe(issued);
    });

    test("a killed server is restarted, and stopping the service ends all of them", async () => {
      const pid = await pidOf("gateway");
      await run(`kill -9 ${pid}`);
      await expect.poll(() => run("kelp s3 ls s3://photos"), WAIT).toContain("passwd");
      expect(await run("cat /var/lib/kelp/log/gateway.host1.log")).toContain("SIGKILL");
      await run("systemctl restart kelp");
      await waitForService();
      // A compromised runner can ignore the supervisor.
      await run("kill -STOP $(pgrep -u kelp-nfs -f -- --runner); systemctl stop kelp");
      await expect.poll(() => run("pgrep -f '^/opt/bin/node' || true"), WAIT).toBe("");
      expect(await run("tail -n 1 /var/lib/kelp/log/nbd.host1.log")).toContain("exit code 0");
      await vi.waitFor(bindDashboardPort, WAIT);
    });
  });
});

describe.skipIf(checkNamespaceSupport())("an endpoint on port 443", { timeout: TIMEOUT_MS }, () => {
  interopTool({ command: "systemd-nspawn", debianPackage: "systemd-container" })("systemd", () => {
    useContainer();
    const name = "s3.kelp.test";
    const kelp = (...args: string[]) => run(`kelp ${args.join(" ")}`);
    const get = (url: string, ip = FLOATING_IP) =>
      run(`curl -fsS -m 20 --cacert /var/lib/kelp/tls/ca.pem --connect-to ::${ip}: '${url}'`);
    const readCapabilities = async () =>
      Number(`0x${await run(`grep CapPrm /proc/${await pidOf("gateway")}/status | cut -f 2`)}`);

    test("N8: the gateway has no capability, and cannot debug its runner", async () => {
      await kelp(
        `bootstrap --name host1 --address ${ADDRESS} --disk /mnt/disk1 --no-nbd --no-nfs --systemd`,
      );
      expect(await readCapabilities()).toBe(0);
      const runner = await run("pgrep -u kelp-gateway -f -- --runner");
      const asGateway = "setpriv --reuid kelp-gateway --regid kelp-gateway --init-groups";
      await expect(run(`${asGateway} cat /proc/${runner}/mem`)).rejects.toThrow(/denied/);
      await run(`kill -USR1 ${runner}`);
      await expect.poll(() => run("curl -si 127.0.0.1:9229/json/list"), WAIT).toContain(" 404 ");
    });

    test("reports a busy port, keeps serving its own, and takes the port once it is free", async () => {
      await run(`echo hello > /mnt/a; kelp bucket create s3://photos; kelp s3 cp /mnt/a s3://photos/
        systemd-run --unit busy --socket-property ListenStream=0.0.0.0:443 sleep 1d
        kelp endpoint set --name ${name} --address ${FLOATING_IP}/24 --port 443`);
      await followAdvice(kelp, "ENDPOINT_PORT", {
        shows: "EADDRINUSE",
        async fix() {
          await vi.waitFor(() => get(`https://${name}:9000/healthcheck`), WAIT);
          await run("systemctl stop busy.socket");
        },
      });
      const { url } = JSON.parse(await kelp("s3 share s3://photos/a --json"));
      expect(url).toContain(`https://${name}/photos/a?`);
      for (const ip of [FLOATING_IP, ADDRESS])
        await expect.poll(() => get(url, ip), WAIT).toBe("hello");
      expect(JSON.parse(await kelp("env --json")).AWS_ENDPOINT_URL).toBe(`https://${name}`);
      await kelp("bucket public s3://photos");
      expect(await get(`https://photos.${name}/a`)).toBe("hello");
    });

    test("a sandboxed worker serves both ports of the floating address", async () => {
      await kelp("config set gateway workers 2");
      for (const port of [443, 9000]) {
        const processes = new Set<string>();
        const identify = `curl -ksI https://${FLOATING_IP}:${port}/photos/a | grep x-amz-id-2`;
        await expect.poll(async () => processes.add(await run(identify)).size, WAIT).toBe(2);
      }
    });

    test("gives up the capability when a proxy takes over", async () => {
      await kelp("endpoint set --proxy 198.19.0.50");
      await expect.poll(readCapabilities, WAIT).toBe(0);
    });
  });
});

/** Mounts a new ext4 file system in the container, and returns its device. */
async function mountDisk(path: string): Promise<string> {
  const create = "truncate -s 1G image; mkfs.ext4 -q image; losetup --find --show image";
  const device = `${execFileSync("sh", ["-ec", create], { cwd: temporaryDirectory() })}`.trim();
  onTestFinished(() => void execFileSync("losetup", ["--detach", device]));
  await run(`mknod ${device} b $(tr : ' ' < /sys/block/$(basename ${device})/dev)
    mkdir -p ${path}; mount ${device} ${path}`);
  return device;
}

describe.skipIf(!KELP_LONG || checkNamespaceSupport())("disks", { timeout: TIMEOUT_MS }, () => {
  useContainer();

  test("a dead and a working disk of an erasure-coded pool are replaced without a spare", async () => {
    const waitFor = (script: string) =>
      vi.waitFor(() => run(script), { timeout: 45_000, interval: 2_000 });
    const device = await mountDisk("/mnt/disk1");
    for (const path of ["/mnt/disk2", "/mnt/disk3"]) await mountDisk(path);
    await run(`kelp bootstrap --name host1 --address ${ADDRESS} --erasure 2+1 --disk /mnt/disk* --metadata-disk /mnt/ssd --systemd
      head -c 9M /dev/urandom > /mnt/file; kelp bucket create s3://photos; kelp s3 cp /mnt/file s3://photos/`);
    await waitFor("kelp osd ok-to-stop 0");
    // This is EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
    await run(`python3 -c 'import fcntl, os, struct
fcntl.ioctl(os.open("/mnt/disk1", os.O_RDONLY), 0x8004587d, struct.pack("I", 2))'`);
    await waitFor(`kelp health --json | grep '/mnt/disk1.*${device}'`);
    await waitFor("umount /mnt/disk1");
    await expect(run("kelp disk replace 0")).rejects.toMatchObject({ code: 3 });
    await mountDisk("/mnt/disk1");
    await run("kelp disk replace 0");
    await waitFor("kelp osd ok-to-stop 1");

    await mountDisk("/mnt/disk4");
    await run("kelp disk replace 1 --disk /mnt/disk4; umount /mnt/disk2");
    // Only the two new disks remain to serve this read.
    await run("kelp osd stop 2; kelp s3 cp s3://photos/file /mnt/copy; cmp /mnt/file /mnt/copy");
    expect(await run("ls /mnt/ssd | wc -l")).toBe("3");
    expect(await run("cat /var/lib/kelp/log/*")).not.toContain("is a bug");

    // Invariant N11: a link below /mnt does not lead the helper to a system directory.
    await mountDisk("/var/spool");
    await run(`ln -s /var/spool /mnt/link; python3 -c 'import socket
s = socket.socket(socket.AF_UNIX); s.connect("/run/kelp-disk.sock")
s.send(b"""{"claim": "/mnt/link"}"""); s.shutdown(socket.SHUT_WR); assert s.recv(99)'`);
    expect(await run("stat -c %U /var/spool")).toBe("root");
  });
});

describe.skipIf(!KELP_LONG || checkNamespaceSupport())("admin API", { timeout: TIMEOUT_MS }, () => {
  useContainer();

  test("N22: adds a mounted disk, which may share the metadata directory", async () => {
    await run(`kelp bootstrap --name host1 --address ${ADDRESS} --disk /mnt/disk1 --metadata-disk /mnt/ssd --no-nbd --no-nfs --systemd
      install -d -o kelp /mnt/spare`);
    await mountDisk("/mnt/disk2");
    const key = await run("kelp user key create default --api | grep -o '[^ ]*$' | paste -sd:");
    const add = (disk: string, metadataDisk?: string) =>
      run(`curl -sS -o /dev/null -w '%{http_code}' --cacert /var/lib/kelp/tls/ca.pem --user '${key}' \\
        --json '${JSON.stringify({ host: "host1", disk, metadataDisk })}' https://${ADDRESS}:9080/v1/osds`);
    await expect.poll(() => add("/var/tmp"), WAIT).toBe("403");
    expect(await add("/mnt/disk2", "/mnt/spare")).toBe("403");
    // The agent may have last probed the metadata directory before osd.0 had started.
    await expect.poll(() => add("/mnt/disk2", "/mnt/ssd"), WAIT).toMatch(/^20/);
  });
});
