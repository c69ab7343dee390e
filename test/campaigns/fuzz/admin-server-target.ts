/** Fuzzes a monitor's AdminServer, with every command that its index page links to. */
import { forkPrng, randomChance } from "../../../cluster/base/prng.ts";
import { HttpConnection } from "./http-connection.ts";
import { createDraft, frame, frameMalformed, mutateDraft, sign } from "./http-request.ts";
import { mutateText } from "./mutate.ts";
import type { Target } from "./runner.ts";

const INDEX = "/commands/";
const DICTIONARY = {
  query: Object.entries({ traceMask: "306", streaming: "true" }),
  headers: Object.entries({ expect: "100-continue", authorization: "digest a:b" }),
};
const NO_CREDENTIALS = { accessKey: "", secretKey: "", nowMs: 0 };

export async function adminServerTarget(address: string): Promise<Target> {
  const index = await (await fetch(`http://${address}${INDEX}`)).text();
  const names = ["", ...(index.match(/(?<=>)\w+(?=<\/a>)/g) ?? [])];
  const operationOf = (name: string) => (name === "" ? "AdminServerIndex" : "AdminServerCommand");
  return {
    weight: 1,
    requiredOperations: ["AdminServerIndex", "AdminServerCommand"],
    *session(sessionPrng) {
      const connection = new HttpConnection(address);
      try {
        for (let round = 0; ; round++) {
          for (const name of names) {
            const prng = forkPrng(sessionPrng);
            const chance = (probability: number) => round > 0 && randomChance(prng, probability);
            const path = INDEX + (chance(0.4) ? mutateText(prng, name) : name);
            const intact = { ...createDraft("GET /"), path };
            const draft = chance(0.4) ? mutateDraft(prng, intact, DICTIONARY) : intact;
            const request = sign(prng, draft, "anonymous", NO_CREDENTIALS);
            const wire = chance(0.2) ? frameMalformed(prng, request) : frame(prng, request);
            const send = () => connection.send(wire);
            yield { operation: operationOf(name), bytes: wire.bytes, send };
          }
        }
      } finally {
        connection.close();
      }
    },
  };
}
