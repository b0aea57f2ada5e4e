import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useTask } from "../data/hooks";
import { Form, type ReadField } from "./form";
import { Icon } from "./icon";
import { Busy, Failure } from "./notice";

interface DialogProps {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
}

export function Dialog({ title, onClose, children }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    const element = dialog.current;
    element?.showModal();
    return () => {
      element?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <div class="stack">
        <h2>{title}</h2>
        {children}
      </div>
      <button class="quiet dismiss" aria-label="Close" onClick={onClose}>
        <Icon name="close" />
      </button>
    </dialog>
  );
}

interface ActionProps {
  /** The text of the button that opens the dialog. */
  label: string;
  title: string;
  /** The text of the button that acts; `label` if absent. */
  verb?: string;
  isDangerous?: boolean;
  /** What it returns is shown in place of the form. Otherwise the dialog closes. */
  act: (read: ReadField) => Promise<JSX.Element | void>;
  children: ComponentChildren;
}

/** A button that asks before it changes something. */
export function Action({ label, title, verb = label, isDangerous, act, children }: ActionProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  const task = useTask<JSX.Element | void>();
  const close = (): void => {
    task.reset();
    setOpen(false);
  };
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        {label}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={close}>
          {task.value ?? (
            <Form onSubmit={(read) => task.run(async () => (await act(read)) ?? close())}>
              {children}
              <Failure error={task.error} />
              <div class="row end">
                {task.isBusy && <Busy text="Waiting for the mesh" />}
                <button type="button" onClick={close}>
                  Cancel
                </button>
                <button class={isDangerous ? "danger" : "primary"} disabled={task.isBusy}>
                  {verb}
                </button>
              </div>
            </Form>
          )}
        </Dialog>
      )}
    </>
  );
}
