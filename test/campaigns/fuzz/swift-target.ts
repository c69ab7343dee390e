/** Fuzzes the Swift API. Each session works on a container of its own, with a TempAuth token. */
import { gzipSync } from "node:zlib";
import { forkPrng, type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { routeStorageRequest } from "../../../gateway/swift/route.ts";
import type { Credentials } from "../../gateway/s3/auth/signer.ts";
import {
  EXPIRES,
  FORM_TYPE,
  formBody,
  sign as signText,
  TAR_END,
  tarEntry,
} from "../../gateway/swift/swift-caller.ts";
import { HttpConnection } from "./http-connection.ts";
import {
  createDraft,
  type Dictionary,
  type Draft,
  frame,
  frameMalformed,
  mutateDraft,
  type SignedRequest,
  sign,
} from "./http-request.ts";
import { mutateJson } from "./mutate.ts";
import type { FuzzRequest, Target } from "./runner.ts";

const REQUIRED = `ListContainers PostAccount ListObjects HeadContainer PutContainer PostContainer
  DeleteContainer GetObject HeadObject PutObject CopyObject PostObject DeleteObject BulkDelete
  ExtractArchive FormPost Preflight`.split(/\s+/);
const KEY = "secret";
const ORIGIN = "http://web.test";

const DICTIONARY: Dictionary = {
  query: [
    ...new URLSearchParams(
      "format=xml&limit=2&marker=a&end_marker=z&prefix=d&delimiter=/&path=dir&reverse=on&versions=" +
        "&version_marker=null&version-id=null&multipart-manifest=get&multipart-manifest=delete" +
        "&format=raw&filename=a&inline=&temp_url_prefix=a&temp_url_ip_range=127.0.0.0/8&part-number=2",
    ),
  ],
  headers: Object.entries({
    accept: "application/xml;q=0.9, text/*",
    origin: ORIGIN,
    referer: ORIGIN,
    range: "bytes=0-1,3-,-2",
    etag: "a",
    "if-none-match": "*",
    "content-type": "text/plain",
    "x-delete-after": "1000",
    "x-delete-at": "4000000000",
    "x-object-meta-color": "red",
    "x-fresh-metadata": "true",
    "x-copy-from-account": "AUTH_other",
    "x-container-write": "a:b, c",
    "x-container-read": "AUTH_a, *:*, .rlistings",
    "x-detect-content-type": "true",
    "x-container-meta-quota-count": "1000",
    "x-account-quota-count": "1000",
    "x-remove-versions-location": "x",
    "x-auth-token": "AUTH_tkYQ.4000000000.YQ",
  }),
};

interface SessionState {
  readonly container: string;
  account: string;
  token: string;
}

export function swiftTarget(address: string, credentials: Credentials): Target {
  return {
    weight: 4,
    requiredOperations: REQUIRED.map((name) => `Swift${name}`),
    *session(prng, number) {
      const connection = new HttpConnection(address);
      try {
        yield* requests(prng, `swift-${number}`, connection, credentials);
      } finally {
        connection.close();
      }
    },
  };
}

function* requests(
  sessionPrng: Prng,
  container: string,
  connection: HttpConnection,
  credentials: Credentials,
): Generator<FuzzRequest> {
  const state = { container, account: "", token: "" };
  const prepare = (prng: Prng, draft: Draft, isMalformed = false): FuzzRequest => {
    const headers = [["x-auth-token", state.token] as const, ...draft.headers];
    const request = sign(prng, { ...draft, headers }, "anonymous", { ...credentials, nowMs: 0 });
    const wire = isMalformed ? frameMalformed(prng, request) : frame(prng, request);
    const send = async () => {
      const outcome = await connection.send(wire).catch(allowBrokenLargeObject);
      state.token ||= /^x-auth-token: (\S+)/m.exec(outcome.text)?.[1] ?? "";
      state.account ||= /^x-storage-url: \S+(\/v1\/\w+)/m.exec(outcome.text)?.[1] ?? "";
      return outcome;
    };
    return { operation: operationOf(request), bytes: wire.bytes, send };
  };
  const login = { "x-auth-user": credentials.accessKey, "x-auth-key": credentials.secretKey };
  const logIn = createDraft("GET /auth/v1.0", "", login);
  yield prepare(sessionPrng, logIn);
  yield prepare(sessionPrng, createDraft(`PUT ${state.account}/${container}-old`));
  yield prepare(sessionPrng, putContainer(state));
  for (;;) {
    const workflow = randomPick(sessionPrng, [[logIn], ...workflows(forkPrng(sessionPrng), state)]);
    for (let draft of workflow) {
      const prng = forkPrng(sessionPrng);
      for (let count = randomPick(prng, [0, 0, 1, 2]); count > 0; count--) {
        draft = mutateDraft(prng, draft, DICTIONARY);
      }
      yield prepare(prng, draft, randomChance(prng, 0.1));
    }
  }
}

/** A large object whose segments have changed can fail after the status has been sent. */
function allowBrokenLargeObject(error: Error) {
  const { message } = error;
  const isLarge = /^x-(?:static-large-object|object-manifest):/m.test(message);
  if (!isLarge || !message.startsWith("truncated response")) throw error;
  return { status: "closed", isSuccess: false, text: "" };
}

function putContainer({ account, container }: SessionState): Draft {
  return createDraft(`PUT ${account}/${container}`, "", {
    "x-container-read": ".r:*,.r:-.bad.test,.rlistings",
    "x-container-meta-temp-url-key": KEY,
    "x-container-meta-access-control-allow-origin": ORIGIN,
  });
}

function workflows(prng: Prng, state: SessionState): Draft[][] {
  const { account, container } = state;
  const box = `${account}/${container}`;
  const put = createDraft(`PUT ${box}/dir/a`, "x".repeat(randomPick(prng, [10, 10, 70_000])));
  const manifest = JSON.stringify([
    { path: `/${container}/dir/a`, range: "1-5", etag: null },
    { data: "YQ==" },
  ]);
  const large = [
    createDraft(`GET ${box}/large`, "", randomChance(prng, 0.5) ? { range: "bytes=1-2,4-" } : {}),
    createDraft(`GET ${box}/large?part-number=1`),
    createDraft(`COPY ${box}/large`, "", { destination: `${container}/copy` }),
    createDraft(`DELETE ${box}/large?multipart-manifest=delete`),
  ];
  const versioning = randomPick<Record<string, string>>(prng, [
    { "x-versions-enabled": randomPick(prng, ["true", "false"]) },
    { [randomPick(prng, ["x-versions-location", "x-history-location"])]: `${container}-old` },
  ]);
  const tar = Buffer.concat([tarEntry("x", "14 path=dir/t\n", "x"), tarEntry("t", "t"), TAR_END]);
  const signature = signText(`GET\n${EXPIRES}\n${box}/dir/a`, KEY);
  const limits = { max_file_size: "100", max_file_count: "2", expires: String(EXPIRES) };
  const form = { ...limits, signature: signText(`${box}/\n\n100\n2\n${EXPIRES}`, KEY) };
  const preflight = { origin: ORIGIN, "access-control-request-method": "GET" };
  return [
    [createDraft("GET /info", "", { authorization: `Kelp-Relay ${"A".repeat(64)}` })],
    [createDraft("GET /info"), putContainer(state), createDraft(`HEAD ${box}`)],
    [
      createDraft(`POST ${account}`, "", { "x-account-meta-a": "1" }),
      createDraft(`GET ${account}`),
    ],
    [createDraft(`PUT ${box}-empty`), createDraft(`DELETE ${box}-empty`)],
    [put, createDraft(`GET ${box}?format=json`), createDraft(`GET ${box}?versions&reverse=on`)],
    [
      put,
      ...["GET", "HEAD", "POST", "DELETE"].map((method) => createDraft(`${method} ${box}/dir/a`)),
    ],
    [put, createDraft(`PUT ${box}/copy`, "", { "x-copy-from": `${container}/dir/a` })],
    [createDraft(`POST ${box}`, "", versioning), put, put, createDraft(`DELETE ${box}/dir/a`)],
    [put, createDraft(`PUT ${box}/large?multipart-manifest=put`, manifest), ...large],
    [createDraft(`PUT ${box}/large?multipart-manifest=put`, mutateJson(prng, manifest))],
    [
      put,
      createDraft(`PUT ${box}/large`, "", { "x-object-manifest": `${container}/dir/` }),
      ...large,
    ],
    [put, createDraft(`GET ${box}/dir/a?temp_url_sig=${signature}&temp_url_expires=${EXPIRES}`)],
    ["f", "g"].map((name) =>
      createDraft(`POST ${box}/`, formBody(form, { f: "1", [name]: "2" }), FORM_TYPE),
    ),
    [createDraft(`POST ${account}?bulk-delete`, `${container}/copy\n/${container}/dir/t`)],
    [{ ...createDraft(`PUT ${box}?extract-archive=tar`), body: tar }],
    [{ ...createDraft(`PUT ${box}?extract-archive=tar.gz`), body: gzipSync(tar) }],
    [createDraft(`OPTIONS ${box}/dir/a`, "", preflight)],
  ];
}

function operationOf(request: SignedRequest): string {
  try {
    return `Swift${routeStorageRequest(request).operation}`;
  } catch {
    return "SwiftOther";
  }
}
