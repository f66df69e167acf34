package siterestore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

const (
	lockName = "backup-restore"
	// lockWait is longer than the session of a killed restore lasts.
	lockWait = 30 * time.Second
)

// Observer learns of the progress of a restore. No field may be nil.
type Observer struct {
	// Change is called for each item of the configuration that was changed, has failed or needs an administrator.
	Change func(siteconfig.Change)
	// Member is called before each member. It returns the functions for the bytes written and for the outcome.
	Member func(repository.Member) (progress func(bytes int), done func(MemberResult))
	Warn   func(string)
}

// Result is the outcome of a restore.
type Result struct {
	Members []MemberResult      `json:"members"`
	Changes []siteconfig.Change `json:"changes"`
	// Missing names the data and the configuration that are not restored.
	Missing []string `json:"missing,omitempty"`
}

type restore struct {
	*Plan
	Observer
	result Result
	// leftOut describes the parts of the configuration whose data should have been restored, but is missing.
	leftOut []string
	// whole has the items of the configuration before those parts were removed.
	whole []siteconfig.Item
}

// Run carries out the plan. It fails if something is missing, unless [Options.AcceptLoss] is set.
func (p *Plan) Run(ctx context.Context, o Observer) (Result, error) {
	waiting, stop := context.WithTimeout(ctx, lockWait)
	defer stop()
	lock, err := p.c.Lock(waiting, lockName, client.EX)
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil {
			err = refusal(ashlar.Busy, "another restore is running", "wait for it, or stop it")
		}
		return Result{}, err
	}
	defer func() { _ = lock.Unlock(ctx) }() // otherwise the end of the session releases it
	locked, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-lock.Lost():
			cancel()
		case <-locked.Done():
		}
	}()
	r := &restore{Plan: p, Observer: o, result: Result{Members: []MemberResult{}, Changes: []siteconfig.Change{}}}
	if err = r.run(locked); err != nil && cmderr.Hint(err) == "" {
		err = cmderr.Hintf(err, "to continue the restore, run the command again")
	}
	return r.result, err
}

func (r *restore) run(ctx context.Context) error {
	if err := r.begin(ctx); err != nil {
		return err
	}
	if err := r.apply(ctx, siteconfig.Storage, false); err != nil {
		return err
	}
	unusable := r.restoreData(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// Clients must not write to a volume whose restore will continue.
	if !r.options.AcceptLoss && slices.ContainsFunc(r.result.Members, func(m MemberResult) bool { return m.State == Failed }) {
		return r.failure("no service was started; remove the cause and run the command again, or add --accept-loss to continue without this data")
	}
	if err := r.restoreImageLimits(ctx, unusable); err != nil {
		return err
	}
	// A share would create its directory in the empty volume, and an administrator could no longer restore into it.
	r.whole = r.config.Items()
	r.leftOut = r.config.Restrict(func(source string) error { return r.lacks(ctx, source, unusable) })
	r.result.Missing = append(r.result.Missing, r.leftOut...)
	if err := r.apply(ctx, siteconfig.Services, true); err != nil {
		return err
	}
	// A site job would make the incomplete site the newest backup in the store.
	if len(r.result.Missing) > 0 && !r.options.AcceptLoss {
		return r.failure(fmt.Sprintf("schedules and backup jobs were not added; remove the causes named above and run the command again, "+
			"or add --accept-loss to finish without this data; to restore a lost file elsewhere, run "+
			"`ashlar backup restore STORE %s VOLUME:/NEWDIR/ --source VOLUME: --path PATH --backup %s --key-file FILE`; "+
			"if the store stays damaged, try an earlier --backup", r.options.Repository.Job(), r.Backup))
	}
	if r.options.NoJobs {
		return nil
	}
	return r.apply(ctx, siteconfig.Jobs, r.options.AcceptLoss)
}

// restoreImageLimits completes the restored images, whose streams have no limits. It keeps the limits that an
// administrator has set since an earlier command.
func (r *restore) restoreImageLimits(ctx context.Context, unusable map[string]bool) error {
	if r.record.has(siteconfig.Services) {
		return nil
	}
	for name, limits := range r.config.ImageLimits() {
		info, err := r.c.Image(ctx, name)
		if err == nil && !unusable[name] && info.Limits.IOPS+info.Limits.Bandwidth == 0 {
			err = r.c.SetImageLimits(ctx, name, limits)
		}
		if err != nil && !errors.Is(err, ashlar.NotExist) {
			return err
		}
	}
	return nil
}

// lacks returns the reason why the restored data does not have a source, or nil. source is as in job.Contents.Lacks.
func (r *restore) lacks(ctx context.Context, source string, unusable map[string]bool) error {
	volume, file, inVolume := strings.Cut(source, ":")
	switch {
	case unusable[source] && !inVolume:
		return fmt.Errorf("image %s is not restored", source)
	case unusable[volume+":"]:
		return fmt.Errorf("volume %s is not restored", volume)
	case file == "" || strings.HasSuffix(file, "/") || r.record.has(siteconfig.Services):
		return nil
	}
	// The file may be lost, or newer than the backup of its volume. Apply reports an unavailable cluster.
	if _, err := r.c.SourceInfo(ctx, source); err != nil && ctx.Err() == nil && !ashlar.KindOf(err).Retryable() {
		return fmt.Errorf("its file is not restored: %w", err)
	}
	return nil
}

// begin records the backup, unless a concurrent command has chosen another.
func (r *restore) begin(ctx context.Context) error {
	if err := readRecord(ctx, r.c, siteDocument, &r.record); err != nil {
		return err
	}
	if r.record.Backup != "" && r.record.Backup != r.Backup {
		return refusal(ashlar.Conflict, "the cluster has begun to restore backup "+r.record.Backup, "omit --backup, or install a new cluster")
	}
	r.record.Backup = r.Backup
	return writeRecord(ctx, r.c, siteDocument, r.record)
}

// restoreData restores all members, and returns the names of those that have no usable data.
func (r *restore) restoreData(ctx context.Context) (unusable map[string]bool) {
	unusable = map[string]bool{}
	for i := 0; i < len(r.Members) && ctx.Err() == nil; i++ {
		progress, done := r.Member(r.Members[i])
		m := r.restoreMember(ctx, r.Members[i], progress)
		done(m)
		r.result.Members, unusable[m.Name] = append(r.result.Members, m), m.isUnusable()
		if m.State != Restored {
			r.result.Missing = append(r.result.Missing, fmt.Sprintf("%s (%s): %s", m.Name, m.State, m.Problem))
		}
	}
	return unusable
}

// apply applies a stage of the configuration, unless an earlier command has completed it. With keepGoing,
// the failed items count as missing.
func (r *restore) apply(ctx context.Context, stage siteconfig.Stage, keepGoing bool) error {
	if r.record.has(stage) {
		return nil
	}
	o := siteconfig.Options{Stages: []siteconfig.Stage{stage}, Force: true, Restoring: true, KeepGoing: keepGoing, KeyDir: r.options.KeyDir, Progress: r.Change, Warn: r.Warn}
	var services *serviceProgress
	if stage == siteconfig.Services {
		services = newServiceProgress(&r.record, r.whole, r.config.Items())
		o.Skip, o.Planned, o.Progress = services.skips, services.noteFailures, func(c siteconfig.Change) {
			if c.Kind == "bucket" && c.Action == siteconfig.Create && c.Applied {
				r.recordBucket(ctx, c.Name)
			}
			services.noteChange(c)
			_ = writeRecord(ctx, r.c, siteDocument, r.record) // the next write includes this change
			r.Change(c)
		}
	}
	changes, err := siteconfig.Apply(ctx, r.c, r.config, o)
	r.result.Changes = append(r.result.Changes, changes...)
	failed := false
	for _, c := range changes {
		if c.Action == siteconfig.Manual {
			r.Change(c)
		} else if c.Error != "" && keepGoing {
			r.result.Missing, failed = append(r.result.Missing, c.Item()+": "+c.Error), true
		}
	}
	if err != nil && (!failed || ctx.Err() != nil) {
		return err
	}
	complete := stage == siteconfig.Storage || !failed && len(r.leftOut) == 0 && !slices.ContainsFunc(r.result.Members, MemberResult.isUnusable)
	if services != nil {
		services.advance(len(r.whole))
		complete = len(r.record.Pending) == 0
	}
	if complete { // otherwise a repetition adds the rest
		r.record.Applied = append(r.record.Applied, stage)
	}
	if err = writeRecord(ctx, r.c, siteDocument, r.record); !errors.Is(err, ashlar.TooBig) {
		return err
	}
	r.Warn("too many services are missing to record them; a repetition applies all services again, so check the keys and users afterwards")
	r.record.Pending, r.record.Reached = nil, ""
	return writeRecord(ctx, r.c, siteDocument, r.record)
}

func (m MemberResult) isUnusable() bool { return m.State == Lost || m.State == Failed }

func (r *restore) failure(next string) error {
	var b strings.Builder
	for _, line := range r.result.Missing {
		b.WriteString("\n  " + ashlar.Escaped(line))
	}
	return cmderr.Hintf(errors.New("the site was restored, except for:"+b.String()), "%s", next)
}
