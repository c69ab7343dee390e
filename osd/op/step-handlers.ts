/** Tables that say, for some types of steps, what each does with the draft of an object. */
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import type { ObjectDraft } from "./object-draft.ts";

export type StepType = ObjectStep["type"];
export type StepOf<T extends StepType> = Extract<ObjectStep, { readonly type: T }>;

export type StepHandlers<T extends StepType, Result, Rest extends readonly unknown[] = []> = {
  readonly [K in T]: (draft: ObjectDraft, step: StepOf<K>, ...rest: Rest) => Result;
};

export function handles<T extends StepType>(
  handlers: StepHandlers<T, unknown, never>,
  step: ObjectStep,
): step is StepOf<T> {
  return Object.hasOwn(handlers, step.type);
}

export function handle<T extends StepType, Result, Rest extends readonly unknown[]>(
  handlers: StepHandlers<T, Result, Rest>,
  draft: ObjectDraft,
  step: StepOf<T>,
  ...rest: Rest
): Result {
  // The compiler does not see that the step is of the type by which its handler is found.
  const handler = handlers[step.type as T] as (
    draft: ObjectDraft,
    step: StepOf<T>,
    ...rest: Rest
  ) => Result;
  return handler(draft, step, ...rest);
}
