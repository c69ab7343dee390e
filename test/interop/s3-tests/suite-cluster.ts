/**
 * Starts the cluster for ceph/s3-tests: a gateway with a short lifecycle day, and the suite's
 * users.
 */
import { TestCluster } from "../../support/cluster/test-cluster.ts";

/** Must match the sections of suite.conf.in. */
const USERS = [
  {
    name: "main",
    id: "testid",
    "display-name": "s3-tests main",
    email: "tester@ceph.com",
    "access-key": "0555b35654ad1656d804",
    "secret-key": "h7GhxuBLTrlhVUyxSPUKUV8r/2EI4ngqJxD7iBdBYLhwluN30JaT3Q==",
  },
  {
    name: "alt",
    id: "56789abcdef0123456789abcdef0123456789abcdef0123456789abcdef01234",
    "display-name": "s3-tests alt",
    email: "alt@example.com",
    "access-key": "NOPQRSTUVWXYZABCDEFG",
    "secret-key": "nopqrstuvwxyzabcdefghijklmnabcdefghijklm",
  },
  {
    name: "tenanted",
    id: "9876543210abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
    tenant: "testx",
    "display-name": "testx$tenanteduser",
    email: "tenanteduser@example.com",
    "access-key": "HIJKLMNOPQRSTUVWXYZA",
    "secret-key": "opqrstuvwxyzabcdefghijklmnopqrstuvwxyzab",
  },
  {
    name: "iam",
    id: "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
    "display-name": "youruseridhere",
    email: "s3@example.com",
    "access-key": "ABCDEFGHIJKLMNOPQRST",
    "secret-key": "abcdefghijklmnopqrstuvwxyzabcdefghijklmn",
  },
] as const;

export interface SuiteCluster {
  readonly port: string;
  close(): Promise<void>;
}

export async function startSuiteCluster(): Promise<SuiteCluster> {
  const cluster = await TestCluster.start({ osds: 3 });
  const { port } = await cluster.addGateway("--region", "default", "--lifecycle-day", "10s");
  for (const { name, ...user } of USERS) {
    const flags = Object.entries(user).flatMap(([flag, value]) => [`--${flag}`, value]);
    await cluster.createUser(name, ...flags);
  }
  return { port: `${port}`, close: () => cluster.close() };
}
