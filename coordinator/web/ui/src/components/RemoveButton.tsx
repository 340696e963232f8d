import { Trash2 } from "lucide-react";
import { Button } from "./Button";
import { FormDialog, useDialog } from "./Dialog";

interface Props {
  verb: string;
  name: string;
  consequence: string;
  onConfirm: () => Promise<unknown>;
}

/** Removes the object of a table row after a confirmation. */
export function RemoveButton({ verb, name, consequence, onConfirm }: Props) {
  const [dialog, open, close] = useDialog();
  const confirm = () =>
    open(<FormDialog title={`${verb} ${name}?`} description={consequence} submit={verb} danger onSubmit={onConfirm} onClose={close} />);
  return (
    <>
      <Button variant="quiet" icon={Trash2} label={`${verb} ${name}`} onClick={confirm} />
      {dialog}
    </>
  );
}
