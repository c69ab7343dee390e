import { expect, test } from "vitest";
import { atEndOfTurn } from "../../../cluster/net/end-of-turn.ts";

test("it comes after every promise of the turn, and before the next turn", async () => {
  const events: string[] = [];
  const chain = async (): Promise<void> => {
    for (let step = 0; step < 10; step++) await undefined;
    events.push("promises");
  };
  const turn = (): void => {
    setImmediate(() => events.push("next turn"));
    atEndOfTurn(() => events.push("end"));
    void chain();
  };
  const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  // From a callback, and from within a promise.
  setImmediate(turn);
  for (let count = 0; count < 3; count++) await nextTurn();
  turn();
  for (let count = 0; count < 3; count++) await nextTurn();
  const once = ["promises", "end", "next turn"];
  expect(events).toEqual([...once, ...once]);
});
