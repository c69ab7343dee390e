/** Starts the guided scenes, and shows what to watch and what was measured. */
import { useStore } from "../../dashboard/client/store.ts";
import { Button, Spinner } from "../../dashboard/ui/controls.tsx";
import { Card, Notice } from "../../dashboard/ui/layout.tsx";
import { SCENE_NAMES, type SceneName } from "../cluster/run.ts";
import { frame, playScene } from "./cluster.ts";

const INTRODUCTION =
  "Each disk has a storage daemon, called an OSD. Objects are hashed into placement groups (PGs), " +
  "and each PG is stored on several OSDs of different hosts. Play a scene, or break things yourself.";

const SCENES: Readonly<Record<SceneName, { title: string; advice: string }>> = {
  loseDisk: {
    title: "A disk dies",
    advice:
      "osd.3 dies, and its PGs turn orange: they lack a copy, but stay readable from the other disks. " +
      "After five seconds, the arrows show the survivors rebuilding the missing copies.",
  },
  addDisk: {
    title: "A disk is added",
    advice:
      "A new host brings osd.7. Watch the arrows: it takes over its share of the PGs, and the other data stays where it is.",
  },
  loseMonitor: {
    title: "A monitor dies",
    advice:
      "Three monitors agree on the cluster map with Paxos, and their leader dies. The toolbar " +
      "shows the new leader that the others elect, while the client keeps using the OSDs directly.",
  },
  compareLayouts: {
    title: "Replicas or erasure coding",
    advice:
      "One pool keeps three replicas of each object, and the other splits it into three data and two " +
      "parity fragments. Two disks die at once: watch both pools recover, and compare their costs.",
  },
};

export function ScenesCard() {
  const { name, result } = useStore(frame)?.scene ?? {};
  const scene = name && SCENES[name];
  return (
    <Card title="Scenes" description={INTRODUCTION}>
      <div class="row">
        {SCENE_NAMES.map((each, at) => (
          <Button
            key={each}
            kind={each === (name ?? SCENE_NAMES[0]) ? "primary" : "default"}
            onClick={() => playScene(at)}
          >
            {SCENES[each].title}
          </Button>
        ))}
      </div>
      {scene && (
        <p role="status">
          {result === undefined && <Spinner />} {scene.advice}
        </p>
      )}
      {result && (
        <Notice tone={result.isVerified ? "good" : "bad"}>
          <strong>{result.isVerified ? "No data was lost." : "The check failed."}</strong>{" "}
          {result.sentences.join(" ")}
        </Notice>
      )}
    </Card>
  );
}
