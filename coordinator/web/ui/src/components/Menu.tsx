import * as Radix from "@radix-ui/react-dropdown-menu";
import { Check, type LucideIcon } from "lucide-react";
import type { ReactNode } from "react";

/** A drop-down menu. It is not modal, because a modal one injects a style element. */
export function Menu({ trigger, align = "end", children }: { trigger: ReactNode; align?: "start" | "end"; children: ReactNode }) {
  return (
    <Radix.Root modal={false}>
      <Radix.Trigger asChild>{trigger}</Radix.Trigger>
      <Radix.Portal>
        <Radix.Content className="menu" align={align} sideOffset={6} collisionPadding={8}>
          {children}
        </Radix.Content>
      </Radix.Portal>
    </Radix.Root>
  );
}

interface ItemProps {
  icon: LucideIcon;
  onSelect: () => void;
  /** Why the action would be refused. It disables the item. */
  refusal?: ReactNode;
  children: ReactNode;
}

export function MenuItem({ icon: Icon, onSelect, refusal, children }: ItemProps) {
  return (
    <Radix.Item className="menu-item" onSelect={onSelect} disabled={Boolean(refusal)}>
      <Icon size={15} />
      {refusal ? (
        <span className="lines">
          {children}
          <small className="pre-wrap">{refusal}</small>
        </span>
      ) : (
        children
      )}
    </Radix.Item>
  );
}

export function MenuChoice<T extends string>(props: {
  label: string;
  value: T | undefined;
  options: [T, string][];
  onChange: (value: T) => void;
}) {
  return (
    <Radix.RadioGroup value={props.value} aria-label={props.label}>
      <MenuLabel>{props.label}</MenuLabel>
      {props.options.map(([value, text]) => (
        <Radix.RadioItem key={value} className="menu-item" value={value} onSelect={() => props.onChange(value)}>
          <Check size={15} visibility={value === props.value ? "visible" : "hidden"} />
          {text}
        </Radix.RadioItem>
      ))}
    </Radix.RadioGroup>
  );
}

export function MenuLabel({ children }: { children: ReactNode }) {
  return <Radix.Label className="menu-label">{children}</Radix.Label>;
}

export function MenuSeparator() {
  return <Radix.Separator className="menu-separator" />;
}
