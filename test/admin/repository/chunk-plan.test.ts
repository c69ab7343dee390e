import { expect, test } from "vitest";
import {
  gatherFacts,
  type Holder,
  OWN_SERIES,
  planChunk,
  planObject,
  type Verification,
} from "../../../admin/repository/chunk-plan.ts";
import {
  buildSurvey,
  isSafeFromPruning,
  type PageContents,
  type Survey,
} from "../../../admin/repository/survey.ts";

const ID = 9;
const CHUNK = { position: 0, origin: "origin", legacyOrigin: "legacy", shared: "snapshot" };
const survey = (contents: Partial<PageContents>) =>
  buildSurvey({ manifestId: 0, manifestEntries: [], laterEntries: [], objects: [], ...contents });
const EMPTY = survey({});

function entryOf(name: string, origin = CHUNK.origin) {
  return { position: 0, origin, object: { name, etag: "a" } };
}

/** The survey of a series whose manifest has the chunk, with the ETag "a". */
function surveyWith(name: string, listedEtag: string | undefined, origin?: string): Survey {
  const objects = listedEtag === undefined ? [] : [{ name, etag: listedEtag }];
  return survey({ manifestId: 5, manifestEntries: [entryOf(name, origin)], objects });
}

interface Case {
  readonly own?: Survey;
  readonly shared?: Survey;
  readonly verify?: Verification;
}

function plan({ own = EMPTY, shared, verify }: Case): string {
  const surveys = new Map<Holder, Survey>([[OWN_SERIES, own]]);
  if (shared) surveys.set("snapshot", shared);
  const facts = gatherFacts(surveys, { id: ID, verify });
  if (planChunk(facts, CHUNK).type === "keep") return "keep";
  const suffixIn = (holder: Holder) => (holder === OWN_SERIES ? "-own" : `-${holder}`);
  const { type, name, isRepair } = planObject(facts, CHUNK, suffixIn);
  return `${type === "upload" && isRepair ? "repair" : type} ${name}`;
}

const own = surveyWith("1-own", "a");
const zeros = survey({ manifestEntries: [{ position: 0, origin: CHUNK.origin }] });
const objects = [{ name: "1-own", etag: "a" }];
const sharedEntry = { ...entryOf("2-snapshot"), shared: "snapshot" };
const clone = survey({ manifestId: 5, manifestEntries: [sharedEntry] });
const uploaded = survey({ laterEntries: [entryOf("2-snapshot")], objects: [sharedEntry.object] });

test.each<[string, Case, string]>([
  ["new data", {}, "upload 9-own"],
  ["new data of a clone", { shared: EMPTY }, "upload 9-snapshot"],
  ["an unchanged chunk", { own }, "keep"],
  ["unchanged zeros", { own: zeros }, "keep"],
  ["the same data from a new origin", { own: surveyWith("1-own", "a", "old") }, "reuse 1-own"],
  ["a missing object", { own: surveyWith("1-own", undefined) }, "repair 1-own"],
  ["an object with another ETag", { own: surveyWith("1-own", "b") }, "compare 1-own"],
  ["an interrupted upload", { own: survey({ objects }) }, "compare 1-own"],
  ["a distrusted source", { own, verify: "source" }, "reuse 1-own"],
  ["a distrusted remote", { own, verify: "all" }, "compare 1-own"],
  ["a chunk that no clone has uploaded", { own, shared: EMPTY }, "keep"],
  ["a clone's upload", { own, shared: uploaded }, "reuse 2-snapshot"],
  ["a legacy chunk", { own: surveyWith("1-old", "a", "legacy"), shared: EMPTY }, "upload 9-own"],
  [
    "an object that the base has dropped",
    { own: survey({ manifestId: 5, laterEntries: [entryOf("1-own")], objects }) },
    "upload 9-own",
  ],
  ["a missing shared object", { own: clone, shared: EMPTY }, "repair 2-snapshot"],
  ["a shared series that is no longer used", { own: clone }, "upload 9-own"],
  [
    "a name from before a retirement",
    { own: clone, shared: survey({ manifestId: 3 }) },
    "upload 9-snapshot",
  ],
])("plans %s", (_, facts, expected) => {
  expect(plan(facts)).toBe(expected);
});

test("P12: only the manifest's objects in its own series, and later ones, are safe from pruning", () => {
  const surveyed = survey({ manifestId: 5, manifestEntries: [entryOf("1-kept"), sharedEntry] });
  const names = ["1-kept", "1-dropped", "2-snapshot", "5-dropped", "6-later"];
  expect(names.filter((name) => isSafeFromPruning(surveyed, name))).toEqual(["1-kept", "6-later"]);
});
