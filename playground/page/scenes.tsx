/** Starts the guided scenes, and shows what to watch and what was measured. */
import { useStore } from "../../dashboard/client/store.ts";
import { Button, Spinner } from "../../dashboard/ui/controls.tsx";
import { Card, Notice } from "../../dashboard/ui/layout.tsx";
import { SCENE_NAMES, type SceneName } from "../cluster/run.ts";
import { frame, playScene } from "./cluster.ts";

const INTRODUCTION =
  "Kelp stores each object as three replicas, or as five fragments of which any three are enough. " +
  "Objects are hashed into placement groups (PGs), and each PG is stored on disks of different hosts. " +
  "Each disk has a storage daemon, called an OSD. Play a scene, or break things yourself.";

const SCENES: Readonly<Record<SceneName, { title: string; advice: string }>> = {
  loseDisk: {
    title: "A disk dies",
    advice:
      "osd.3 goes down, and its PGs turn orange: they lack a copy, but stay readable. After five seconds " +
      "(ten minutes in a real cluster), Kelp marks it out, and the arrows show the other disks rebuilding its data.",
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
  // A scene needs the room of the introduction and the header, or a laptop would not show its PGs.
  const play = (index: number): void => {
    playScene(index);
    document.querySelector(".playground-toolbar + *")?.scrollIntoView();
  };
  return (
    <Card title="Scenes" description={scene ? undefined : INTRODUCTION}>
      <div class="row">
        {SCENE_NAMES.map((each, at) => (
          <Button
            key={each}
            kind={each === (name ?? SCENE_NAMES[0]) ? "primary" : "default"}
            onClick={() => play(at)}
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
