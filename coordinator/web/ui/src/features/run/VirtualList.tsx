import { useVirtualizer } from "@tanstack/react-virtual";
import { type ReactNode, useEffect, useRef } from "react";

interface Props<T> {
  items: T[];
  /** The least height of a row. A row grows with its content. */
  rowHeight: number;
  /** The index of an item to keep in view, or -1. */
  focus?: number;
  children: (item: T) => ReactNode;
}

/** A scrolling list that renders only its visible rows. */
export function VirtualList<T extends { id: string }>({ items, rowHeight, focus = -1, children }: Props<T>) {
  const scroller = useRef<HTMLDivElement>(null);
  const list = useVirtualizer({
    count: items.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => rowHeight,
    getItemKey: (index) => items[index]?.id ?? index,
    overscan: 10,
  });
  useEffect(() => {
    if (focus >= 0) list.scrollToIndex(focus);
  }, [list, focus]);
  return (
    <div ref={scroller} className="virtual-list">
      <ul style={{ height: list.getTotalSize() }}>
        {list.getVirtualItems().map(({ index, start }) => {
          const item = items[index];
          return (
            item && (
              <li
                key={item.id}
                ref={list.measureElement}
                data-index={index}
                style={{ top: start, minHeight: rowHeight }}
                aria-setsize={items.length}
                aria-posinset={index + 1}
              >
                {children(item)}
              </li>
            )
          );
        })}
      </ul>
    </div>
  );
}
