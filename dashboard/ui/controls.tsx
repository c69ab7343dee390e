/** Icons, buttons, menus and form fields. */
import { Check, Copy, Ellipsis, type IconNode, LoaderCircle } from "lucide";
import { type ButtonHTMLAttributes, type ComponentChildren, h } from "preact";
import { useId, useRef, useState } from "preact/hooks";
import { isReadOnly } from "../client/api.ts";

/** `of` is an icon from lucide. Icons are decorative: the text beside them carries the meaning. */
export function Icon({ of, class: name = "" }: { of: IconNode; class?: string }) {
  return (
    <svg class={`icon ${name}`} viewBox="0 0 24 24" aria-hidden="true">
      {of.map(([tag, attributes]) => h(tag, attributes))}
    </svg>
  );
}

export function Spinner() {
  return <Icon of={LoaderCircle} class="spin" />;
}

interface ButtonProps extends Omit<ButtonHTMLAttributes<HTMLButtonElement>, "icon" | "role"> {
  readonly kind?: "default" | "primary" | "danger" | "quiet";
  readonly icon?: IconNode | undefined;
  /** The accessible name and tooltip of a button that has only an icon. */
  readonly label?: string;
  readonly isBusy?: boolean;
}

export function Button({ kind = "default", icon, label, isBusy, children, ...rest }: ButtonProps) {
  return (
    <button
      type="button"
      class={`button ${kind} ${children === undefined ? "icon-only" : ""}`}
      aria-label={label}
      title={label}
      aria-busy={isBusy}
      {...rest}
    >
      {isBusy ? <Spinner /> : icon && <Icon of={icon} />}
      {children}
    </button>
  );
}

/** A button that starts a change. The role read-only does not see it. */
export function ChangeButton(props: ButtonProps) {
  return isReadOnly() ? null : <Button {...props} />;
}

export interface MenuItem {
  readonly label: string;
  readonly icon?: IconNode;
  readonly isDangerous?: boolean;
  readonly onSelect: () => void;
}

const MENU_GAP_PX = 4;

/** A button that opens a list of actions. Falsy items are skipped. Hidden like ChangeButton. */
export function Menu(props: { label: string; items: readonly (MenuItem | false | undefined)[] }) {
  const id = useId();
  const list = useRef<HTMLDivElement>(null);
  const toggle = ({ currentTarget }: { currentTarget: HTMLElement }): void => {
    const anchor = currentTarget.getBoundingClientRect();
    const isLow = anchor.bottom > innerHeight * 0.6;
    Object.assign(list.current?.style ?? {}, {
      right: `${Math.min(document.documentElement.clientWidth - anchor.right, innerWidth - 220)}px`,
      top: isLow ? "auto" : `${anchor.bottom + MENU_GAP_PX}px`,
      bottom: isLow ? `${innerHeight - anchor.top + MENU_GAP_PX}px` : "auto",
    });
  };
  const select = ({ onSelect }: MenuItem): void => {
    list.current?.hidePopover();
    onSelect();
  };
  if (isReadOnly()) return null;
  return (
    <>
      <Button
        kind="quiet"
        icon={Ellipsis}
        label={props.label}
        popovertarget={id}
        onClick={toggle}
      />
      <div id={id} ref={list} popover="auto" class="menu">
        {props.items.map(
          (item) =>
            item && (
              <button
                key={item.label}
                type="button"
                class={item.isDangerous ? "bad" : ""}
                onClick={() => select(item)}
              >
                {item.icon && <Icon of={item.icon} />}
                {item.label}
              </button>
            ),
        )}
      </div>
    </>
  );
}

/** Labels the input, select or textarea inside it. */
export function Field(props: {
  label: string;
  hint?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the control is among the children.
    <label class="field">
      <span>{props.label}</span>
      {props.children}
      {props.hint && <small>{props.hint}</small>}
    </label>
  );
}

export function Checkbox(props: {
  label: string;
  hint?: string;
  checked: boolean;
  onChange: (checked: boolean) => void;
}) {
  const { label, hint, checked, onChange } = props;
  return (
    <label class="checkbox">
      <input
        type="checkbox"
        checked={checked}
        onChange={(e) => onChange(e.currentTarget.checked)}
      />
      <span>
        {label}
        {hint && <small>{hint}</small>}
      </span>
    </label>
  );
}

/** The state of a text input or a select. Spread the result into the element. */
export function useInput(initial = "") {
  const [value, setValue] = useState(initial);
  const onInput = ({ currentTarget }: { currentTarget: { value: string } }) =>
    setValue(currentTarget.value);
  return { value, onInput };
}

const COPIED_MS = 1_500;

/** A command, key or link with a button that copies it. */
export function Copyable({ text, label = "Copy" }: { text: string; label?: string }) {
  const [isCopied, setCopied] = useState(false);
  const code = useRef<HTMLElement>(null);
  const copy = (): void => {
    // The clipboard API needs HTTPS or localhost, but copying a selection works everywhere.
    if (code.current !== null) getSelection()?.selectAllChildren(code.current);
    setCopied(document.execCommand("copy"));
    setTimeout(() => setCopied(false), COPIED_MS);
  };
  return (
    <span class="copyable">
      <code ref={code}>{text}</code>
      <Button kind="quiet" icon={isCopied ? Check : Copy} label={label} onClick={copy} />
    </span>
  );
}
