import { ArrowUp, Pause, Play } from "lucide-react";
import { type MergePause, MergeQueueService, type PullRequest } from "@proto/merge_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Option, Select } from "@/components/Form";
import { Callout } from "@/components/Status";
import { actorName } from "@/lib/format";

const priorities: Option[] = [
  ["normal", "Normal"],
  ["high", "High: pass those that wait"],
  ["urgent", "Urgent: also restart the tests ahead, and pass a pause"],
];

/** The buttons that set a pull request's priority and pause its queue. */
export function QueueControls({ pull }: { pull: PullRequest }) {
  const { tenant, repoId: repo, number, base: branch } = pull;
  const [dialog, open, close] = useDialog();
  const prioritize = () =>
    open(
      <FormDialog
        title={`Set the priority of #${number}`}
        description="A push or a removal from the queue resets the priority."
        submit="Set priority"
        onClose={close}
        onSubmit={(values) => act(MergeQueueService.method.setMergePriority, { tenant, repo, number, priority: values("priority") })}
      >
        <Select name="priority" label="Priority" options={priorities} defaultValue={pull.priority} />
      </FormDialog>,
    );
  const pause = () =>
    open(
      <FormDialog
        title={`Pause the merge queue of ${branch}?`}
        description="Tests continue, but only urgent pull requests merge until a user resumes the queue."
        submit="Pause"
        onClose={close}
        onSubmit={(values) => act(MergeQueueService.method.pauseMergeQueue, { tenant, repo, branch, reason: values("reason") })}
      >
        <Input name="reason" label="Reason" required />
      </FormDialog>,
    );
  return (
    <div className="inline">
      <Button icon={ArrowUp} onClick={prioritize}>
        Priority
      </Button>
      {!pull.pause && (
        <Button icon={Pause} onClick={pause}>
          Pause queue
        </Button>
      )}
      {dialog}
    </div>
  );
}

/** Says who paused a queue and why, and offers to resume it. */
export function PauseNotice({ pause }: { pause: MergePause }) {
  const { tenant, repo, repoId, branch, pausedBy, reason } = pause;
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const resume = () =>
    open(
      <FormDialog
        title={`Resume the merge queue of ${branch}?`}
        description="Pull requests whose tests have passed merge immediately."
        submit="Resume"
        onClose={close}
        onSubmit={() => act(MergeQueueService.method.resumeMergeQueue, { tenant, repo: repoId, branch })}
      />,
    );
  return (
    <Callout tone="neutral">
      <span>
        {actorName(pausedBy)} paused the merge queue of <code>{branch}</code> in {repo}: {reason}
      </span>
      {operate && (
        <div className="actions">
          <Button icon={Play} onClick={resume}>
            Resume
          </Button>
        </div>
      )}
      {dialog}
    </Callout>
  );
}
