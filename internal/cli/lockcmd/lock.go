package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/monitor/table"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// NewLock returns `ashlar lock`.
func NewLock(inv *command.Invocation) *cobra.Command {
	return command.NewGroup("lock", "use cluster-wide named locks, and list all locks",
		`Named locks let programs on different machines exclude each other, for example
so that a job runs on only one machine at a time. A lock is held in one of the
six modes of a classic distributed lock manager (DLM). In this table, + means
that two clients can hold the two modes at the same time:

        NL  CR  CW  PR  PW  EX       NL  null: interest only
    NL   +   +   +   +   +   +       CR  concurrent read
    CR   +   +   +   +   +   -       CW  concurrent write
    CW   +   +   +   -   -   -       PR  protected read
    PR   +   +   -   +   -   -       PW  protected write
    PW   +   +   -   -   -   -       EX  exclusive
    EX   +   -   -   -   -   -

A lock survives the failure of a minority of the masters. It is released when
its holder exits, or cannot reach the masters for 3.5 seconds (the default of
timing.dead). A command that cannot connect within 15 seconds fails, regardless
of --timeout.

With a key without administrator rights, a lock's name must be VOLUME:NAME, for
a volume that the key can access. A read-only key can use only NL, CR and PR.

To lock files, use flock(2) or fcntl(2) on a mount.`,
		`  ashlar lock run backup -- tar cf /mnt/main/backup.tar /etc
  ashlar lock list`,
		newLockRunCmd(inv), newLockHoldCmd(inv), newLockListCmd(inv), newLockCTDBCmd(inv))
}

// lockOptions are how a named lock is acquired.
type lockOptions struct {
	mode    string
	timeout string
}

func (o *lockOptions) addFlags(inv *command.Invocation, c *cobra.Command) {
	c.Flags().StringVar(&o.mode, "mode", "EX", "lock mode: NL, CR, CW, PR, PW or EX (see \"ashlar lock --help\")")
	c.Flags().StringVar(&o.timeout, "timeout", "", "how long to wait for the lock, such as 30s, before exiting with status 4; 0 does not wait (default: no limit)")
	inv.CompleteFlag(c, "mode", func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		var out []string
		for m := client.NL; m <= client.EX; m++ {
			out = append(out, m.String())
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	})
}

// parse returns the mode and the timeout. A negative timeout means no limit.
func (o *lockOptions) parse() (client.LockMode, time.Duration, error) {
	mode, ok := ashlar.ParseLockMode(strings.ToUpper(o.mode))
	if !ok {
		return 0, 0, cmderr.Usagef("invalid --mode %q: must be NL, CR, CW, PR, PW or EX", o.mode)
	}
	if o.timeout == "" {
		return mode, -1, nil
	}
	d, err := config.ParseDuration(o.timeout)
	if err != nil || d < 0 {
		return 0, 0, cmderr.Usagef("invalid --timeout %q: must be a duration such as 30s, or 0", o.timeout)
	}
	return mode, d, nil
}

// acquire gets a named lock, or returns an error that names its holders.
func (o *lockOptions) acquire(ctx context.Context, c *client.Client, name string) (*client.Lock, error) {
	mode, wait, err := o.parse()
	if err != nil {
		return nil, err
	}
	var l *client.Lock
	switch {
	case wait == 0:
		tctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
		defer cancel()
		l, err = c.TryLock(tctx, name, mode)
	case wait < 0:
		l, err = c.Lock(ctx, name, mode)
	default:
		wctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if l, err = c.Lock(wctx, name, mode); err != nil && wctx.Err() != nil {
			err = nil
		}
	}
	switch {
	case ctx.Err() != nil && l == nil:
		return nil, exit.Error{Code: exit.Failed, Err: fmt.Errorf("cannot acquire lock %s: interrupted while waiting", name)}
	case err != nil || l != nil:
		return l, err
	}
	return nil, heldByOthers(ctx, c, name)
}

// heldByOthers explains a timeout: another client holds the lock or has waited longer, or no master responds.
func heldByOthers(ctx context.Context, c *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, command.CallTimeout)
	defer cancel()
	all, err := c.Locks(ctx)
	if errors.Is(err, ashlar.Permission) || errors.Is(err, ashlar.Auth) { // only administrators can list locks
		return cmderr.Hintf(exit.Error{Code: exit.Unavailable, Err: fmt.Errorf("cannot acquire lock %s: another client holds it or waits for it", name)}, "wait longer with --timeout")
	} else if err != nil {
		return err
	}
	var held, waits []string
	for _, s := range all {
		switch who := fmt.Sprintf("%s in mode %v", s.Client, s.Mode); {
		case s.Name != name:
		case s.Waiting:
			waits = append(waits, who)
		default:
			held = append(held, who)
		}
	}
	var why []string
	if len(held) > 0 {
		why = append(why, "held by "+strings.Join(held, ", "))
	}
	if len(waits) > 0 {
		why = append(why, "already requested by "+strings.Join(waits, ", "))
	}
	if len(why) == 0 {
		why = append(why, "another client held it until just now")
	}
	return cmderr.Hintf(exit.Error{Code: exit.Unavailable, Err: fmt.Errorf("cannot acquire lock %s: %s", name, strings.Join(why, "; "))},
		"wait longer with --timeout, or run `ashlar lock list %s` to see the holders and waiters", name)
}

// completeLocks offers the existing locks. With names, it offers only named locks, and only before the command to
// run.
func completeLocks(inv *command.Invocation, names bool) func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		if names && len(a) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // the command to run
		}
		ctx, cancel := context.WithTimeout(c.Context(), command.CompleteTimeout)
		defer cancel()
		all, err := listLocks(ctx, inv)
		if err != nil { // without an answer there is nothing to offer
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var out []string
		for i := range all {
			if e := entryOfLock(&all[i]); (e.Kind == "name" || !names) && !slices.Contains(out, string(e.Lock)) {
				out = append(out, string(e.Lock))
			}
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

func newLockListCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "list [NAME | VOLUME:/PATH]...", Short: "list locks with their holders and waiters",
		Long: `Lists named locks and file locks, with their holders and waiters. For a file
lock, the list shows the kind (posix, ofd or flock), the mode and the byte
range. To select locks, give their names or paths.

A mount cannot tell POSIX locks from open file description (OFD) locks, so both
appear as posix. Byte-range locks taken through the Go SDK appear as ofd. In
JSON output, the value block of a named lock is encoded in base64.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar lock list
  ashlar lock list main:/db/data -json`,
		ValidArgsFunction: completeLocks(inv, false),
		RunE:              func(c *cobra.Command, a []string) error { return runLockList(c.Context(), inv, a) },
	}
}

// lockEntry is a lock as it is printed.
type lockEntry struct {
	Lock    ashlar.Name `json:"lock"` // name, or VOLUME:PATH
	Kind    string      `json:"kind"` // name, posix, ofd, flock
	Mode    string      `json:"mode"` // NL … EX; shared, exclusive
	Inode   uint64      `json:"inode,omitempty"`
	Start   uint64      `json:"start,omitempty"`
	End     *uint64     `json:"end,omitempty"` // missing: to the end of the file, wherever that is
	Waiting bool        `json:"waiting"`
	Session uint64      `json:"session"`
	Client  string      `json:"client"`
	PID     uint32      `json:"pid,omitempty"`
	Owner   uint64      `json:"owner"`
	Since   time.Time   `json:"since"`
	Value   []byte      `json:"value,omitempty"`
	Valid   *bool       `json:"value_valid,omitempty"`
}

func entryOfLock(s *client.LockStatus) lockEntry {
	e := lockEntry{
		Waiting: s.Waiting, Session: uint64(s.Session), Client: s.Client, Since: time.Unix(0, s.Since).UTC(),
	}
	if s.Name != "" {
		e.Lock, e.Kind, e.Mode, e.Owner, e.Value = ashlar.Name(s.Name), "name", s.Mode.String(), s.Holder, s.Value
		if !s.Waiting {
			e.Valid = &s.Valid
		}
		return e
	}
	e.Lock, e.Kind, e.Mode = ashlar.Name(s.Path), s.Lock.Class.String(), s.Lock.Type.String()
	if e.Lock == "" {
		e.Lock = "(removed)"
	}
	e.Inode, e.Owner, e.PID, e.Start = uint64(s.Lock.Inode), s.Lock.Owner, s.Lock.PID, s.Lock.Start
	if s.Lock.End != ashlar.LockEnd {
		e.End = &s.Lock.End
	}
	return e
}

// span formats the byte range of a lock.
func (e *lockEntry) span() string {
	switch {
	case e.Kind == "name" || e.Kind == "flock":
		return ""
	case e.End == nil && e.Start == 0:
		return "all"
	case e.End == nil:
		return fmt.Sprintf("%d-", e.Start)
	}
	return fmt.Sprintf("%d-%d", e.Start, *e.End)
}

// lockList has all locks of a cluster, and the requests that wait for them.
type lockList []ashlar.LockStatus

func listLocks(ctx context.Context, inv *command.Invocation) (all lockList, err error) {
	err = inv.Admin(func(a *admin.Conn) error {
		all, err = a.Locks(ctx)
		return err
	})
	return all, err
}

// lockedInodes looks up the arguments that could be another path of a locked file, such as a hard
// link. The masters report only one path for each file.
func (l lockList) lockedInodes(ctx context.Context, inv *command.Invocation, args []string) (map[ashlar.Inode]bool, error) {
	inodes := map[ashlar.Inode]bool{}
	paths := slices.DeleteFunc(slices.Clone(args), func(arg string) bool {
		r, ok := command.ParseVolumePath(arg)
		return !ok || !strings.HasPrefix(arg, r.Volume+":/") || // VOLUME:NAME is a named lock
			slices.ContainsFunc(l, func(s ashlar.LockStatus) bool { return s.Path == arg }) ||
			!slices.ContainsFunc(l, func(s ashlar.LockStatus) bool { return strings.HasPrefix(s.Path, r.Volume+":") })
	})
	if len(paths) == 0 || inv.HidesFileNames() {
		return inodes, nil
	}
	err := inv.EachPath(ctx, paths, func(v *client.Volume, r command.VolumePath) error {
		fi, err := v.Stat(r.Name)
		if err == nil {
			inodes[command.AttrOf(fi).Inode] = true
		} else if errors.Is(err, ashlar.NotExist) || errors.Is(err, ashlar.NotDir) {
			return nil
		}
		return err
	})
	return inodes, err
}

func runLockList(ctx context.Context, inv *command.Invocation, only []string) error {
	all, err := listLocks(ctx, inv)
	if err != nil {
		return err
	}
	inodes, err := all.lockedInodes(ctx, inv, only)
	if err != nil {
		return err
	}
	entries := []lockEntry{}
	for i := range all {
		if inv.HidesFileNames() && all[i].Name == "" {
			all[i].Path = "(a file)"
		}
		if e := entryOfLock(&all[i]); len(only) == 0 || slices.Contains(only, string(e.Lock)) || inodes[all[i].Lock.Inode] {
			entries = append(entries, e)
		}
	}
	if len(only) > 0 && len(entries) == 0 {
		return cmderr.Hintf(command.Failf(ashlar.NotExist, "no client holds or waits for the lock %s", strings.Join(only, ", ")), "run `ashlar lock list` to see all locks")
	}
	entries = holdersBeforeWaiters(entries)
	if inv.JSON {
		return command.PrintJSON(inv.Out, entries)
	}
	printLocks(inv, entries)
	return nil
}

// holdersBeforeWaiters lists the waiters of each lock directly below its holders.
func holdersBeforeWaiters(entries []lockEntry) []lockEntry {
	type what struct {
		lock  ashlar.Name
		inode uint64
	}
	first := map[what]int{}
	for i, e := range entries {
		if _, ok := first[what{e.Lock, e.Inode}]; !ok {
			first[what{e.Lock, e.Inode}] = i
		}
	}
	slices.SortStableFunc(entries, func(a, b lockEntry) int {
		return first[what{a.Lock, a.Inode}] - first[what{b.Lock, b.Inode}]
	})
	return entries
}

func printLocks(inv *command.Invocation, entries []lockEntry) {
	if len(entries) == 0 {
		inv.Sayf("no locks are held")
		return
	}
	t := table.New("lock", "kind", "mode", "bytes", "state", "by", "session", "pid", "since", "value")
	for _, e := range entries {
		state, pid := table.State(table.Good, "held"), table.Cell{}
		if e.Waiting {
			state = table.State(table.Warning, "waits")
		}
		if e.PID != 0 {
			pid = table.Number(float64(e.PID), fmt.Sprint(e.PID))
		}
		value := ""
		if e.Valid != nil && (len(e.Value) > 0 || !*e.Valid) {
			if value = fmt.Sprintf("%q", e.Value); !*e.Valid {
				value += " (not valid)"
			}
		}
		t.Add(e.Lock, e.Kind, e.Mode, e.span(), state, e.Client, e.Session, pid, e.Since.Local().Format(time.DateTime), value)
	}
	inv.PrintTable(t)
}
