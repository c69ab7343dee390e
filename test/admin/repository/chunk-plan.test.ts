import { expect, test } from "vitest";
import {
  gatherFacts,
  type Holder,
  planChunk,
  planObject,
  type Survey,
  suffixOf,
  type Verification,
} from "../../../admin/repository/chunk-plan.ts";

const ID = 9;
const CHUNK = { position: 0, origin: "origin", legacyOrigin: "legacy", shared: "snapshot" };
const EMPTY: Survey = { maxPrunableId: 0, listed: new Map(), known: [], reusable: new Map() };

/** The survey of a series whose index has the chunk, with the ETag "a". */
function surveyWith(name: string, listedEtag: string | undefined, origin = CHUNK.origin): Survey {
  return {
    maxPrunableId: 0,
    listed: new Map(listedEtag === undefined ? [] : [[name, listedEtag]]),
    known: [{ position: 0, origin, object: { name, etag: "a" } }],
    reusable: new Map([[suffixOf(name), name]]),
  };
}

interface Case {
  readonly own?: Survey;
  readonly shared?: Survey;
  readonly verify?: Verification;
}

function plan({ own = EMPTY, shared, verify }: Case): string {
  const surveys = new Map<Holder, Survey>([[undefined, own]]);
  if (shared) surveys.set("snapshot", shared);
  const facts = gatherFacts(surveys, { id: ID, verify });
  if (planChunk(facts, CHUNK).type === "keep") return "keep";
  const { type, name, isRepair } = planObject(facts, CHUNK, (holder) => `-${holder ?? "own"}`);
  return `${type === "upload" && isRepair ? "repair" : type} ${name}`;
}

const own = surveyWith("1-own", "a");
const zeros = { ...EMPTY, known: [{ position: 0, origin: CHUNK.origin }] };

test.each<[string, Case, string]>([
  ["new data", {}, "upload 9-own"],
  ["new data of a clone", { shared: EMPTY }, "upload 9-snapshot"],
  ["an unchanged chunk", { own }, "keep"],
  ["unchanged zeros", { own: zeros }, "keep"],
  ["the same data from a new origin", { own: surveyWith("1-own", "a", "old") }, "reuse 1-own"],
  ["a missing object", { own: surveyWith("1-own", undefined) }, "repair 1-own"],
  ["an object with another ETag", { own: surveyWith("1-own", "b") }, "compare 1-own"],
  ["an interrupted upload", { own: { ...own, known: [] } }, "compare 1-own"],
  ["a distrusted source", { own, verify: "source" }, "reuse 1-own"],
  ["a distrusted remote", { own, verify: "all" }, "compare 1-own"],
  ["a chunk that no clone has uploaded", { own, shared: EMPTY }, "keep"],
  ["a clone's upload", { own, shared: surveyWith("2-snapshot", "a") }, "reuse 2-snapshot"],
  ["a legacy chunk", { own: surveyWith("1-old", "a", "legacy"), shared: EMPTY }, "upload 9-own"],
  [
    "a name from before a retirement",
    { own: surveyWith("2-snapshot", undefined), shared: { ...EMPTY, maxPrunableId: 3 } },
    "upload 9-snapshot",
  ],
])("plans %s", (_, facts, expected) => {
  expect(plan(facts)).toBe(expected);
});
