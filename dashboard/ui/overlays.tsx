/** Dialogs and toasts. They are rendered outside the pages, so live updates do not reset them. */
import { X } from "lucide";
import { type ComponentChildren, Fragment } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { capitalize, describeError } from "../client/api.ts";
import { Store, useStore } from "../client/store.ts";
import { Button } from "./controls.tsx";
import { Notice, type Tone } from "./layout.tsx";

const TOAST_MS = 6_000;
const MAX_TOASTS = 4;

type Overlays = Store<readonly { readonly id: number; readonly content: ComponentChildren }[]>;
export const dialogs: Overlays = new Store([] as Overlays["value"]);
const toasts: Overlays = new Store([] as Overlays["value"]);
/** A panel that stays visible on every page, such as the progress of uploads. */
export const tray = new Store<ComponentChildren>(null);
let lastId = 0;

function show(store: Overlays, render: (close: () => void) => ComponentChildren): () => void {
  const id = ++lastId;
  const close = () => store.set(store.value.filter((each) => each.id !== id));
  store.set([...store.value, { id, content: render(close) }]);
  return close;
}

/** `render` returns a Dialog or a FormDialog. */
export function openDialog(render: (close: () => void) => ComponentChildren): void {
  show(dialogs, render);
}

/** Reports the outcome of an action. An error stays until it is dismissed. */
export function showToast(text: string, tone: Tone = "good", action?: ComponentChildren): void {
  const close = show(toasts, (dismiss) => (
    <Notice
      tone={tone}
      action={
        <>
          {action}
          <Button kind="quiet" icon={X} label="Dismiss" onClick={dismiss} />
        </>
      }
    >
      {capitalize(text)}
    </Notice>
  ));
  if (tone !== "bad") setTimeout(close, action === undefined ? TOAST_MS : 2 * TOAST_MS);
}

export function showError(error: unknown): void {
  showToast(describeError(error), "bad");
}

export function OverlayHost() {
  const list = (store: Overlays["value"]) =>
    store.map(({ id, content }) => <Fragment key={id}>{content}</Fragment>);
  return (
    <>
      {useStore(tray)}
      {list(useStore(dialogs))}
      <div class="toasts" aria-live="polite">
        {list(useStore(toasts).slice(-MAX_TOASTS))}
      </div>
    </>
  );
}

interface DialogProps {
  readonly title: string;
  readonly isWide?: boolean | undefined;
  readonly onClose: () => void;
  readonly children?: ComponentChildren;
}

export function Dialog({ title, isWide, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => {
    const dialog = element.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, select, textarea")?.focus();
    // Closing it before it is removed returns the focus to the element that opened it.
    return () => dialog?.close();
  }, []);
  return (
    <dialog ref={element} class={isWide ? "wide" : ""} aria-labelledby={titleId} onClose={onClose}>
      <header class="section-header">
        <h2 id={titleId}>{title}</h2>
        <Button kind="quiet" icon={X} label="Close" onClick={onClose} />
      </header>
      <div class="stack">{children}</div>
    </dialog>
  );
}

/** Runs a form's action. If it fails, the error is shown and the form keeps its input. */
export function useSubmit(action: () => Promise<unknown>) {
  const [state, setState] = useState<{ isBusy: boolean; error?: unknown }>({ isBusy: false });
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    if (state.isBusy) return;
    setState({ isBusy: true });
    // The wrapper turns an exception from input validation into a rejection.
    (async () => await action())().then(
      () => setState({ isBusy: false }),
      (error: unknown) => setState({ isBusy: false, error }),
    );
  };
  const errorNotice = state.error !== undefined && (
    <Notice tone="bad">{describeError(state.error)}</Notice>
  );
  return { onSubmit, isBusy: state.isBusy, errorNotice };
}

export interface FormDialogProps extends DialogProps {
  readonly submitLabel: string;
  readonly isDangerous?: boolean | undefined;
  readonly canSubmit?: boolean;
  /** The dialog closes when this resolves. */
  readonly onSubmit: () => Promise<unknown>;
}

export function FormDialog(props: FormDialogProps) {
  const { submitLabel, isDangerous, canSubmit = true, onClose, children } = props;
  const { onSubmit, isBusy, errorNotice } = useSubmit(() => props.onSubmit().then(onClose));
  return (
    <Dialog title={props.title} isWide={props.isWide} onClose={onClose}>
      <form class="stack" onSubmit={onSubmit}>
        {children}
        {errorNotice}
        <footer class="row end">
          <Button onClick={onClose}>Cancel</Button>
          <Button
            type="submit"
            kind={isDangerous ? "danger" : "primary"}
            isBusy={isBusy}
            disabled={!canSubmit}
          >
            {submitLabel}
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}
