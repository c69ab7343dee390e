/** One object, and clients that call methods on it one after the other. */
import { peerName } from "../../../cluster/base/ids.ts";
import {
  type ClassMethod,
  call,
  outputOf,
  refusalOf,
} from "../../../cluster/client/class/class-method.ts";
import type { Failure, ObjectStep } from "../../../cluster/message/osd-op.ts";
import { applyChange, planToy, type ToyObject } from "../op/fake-object.ts";

export class ClassWorld {
  object: ToyObject | undefined;
  wallMs = 1_000_000;

  /** The output; or why not: the method's code, or else that of the failure. */
  async call<Input, Output>(
    method: ClassMethod<Input, Output>,
    input: Input,
    client = "client.a",
  ): Promise<Output | string> {
    const outcome = await this.operate([call(method, input)], client);
    return Array.isArray(outcome)
      ? outputOf(method, outcome[0])
      : (refusalOf(outcome) ?? outcome.code);
  }

  async operate(steps: readonly ObjectStep[], client = "client.a") {
    const { object, wallMs } = this;
    const planned = await planToy(object, steps, { client: peerName(client), wallMs });
    if (planned.type === "damaged") throw new Error("nothing is damaged here");
    if (planned.type === "failed") return planned.failure as Failure;
    if (planned.type === "change") {
      this.object = applyChange(object, planned.change, planned.payload);
    }
    return [...planned.results];
  }
}
