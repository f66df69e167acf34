package siteconfig

import (
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

var scheduleKind = &kind[schema.Schedule]{
	kindInfo: kindInfo{name: "schedule", stage: Jobs},
	nameOf:   func(s *schema.Schedule) string { return s.Name },
	read: func(ctx context.Context, c *cluster) ([]schema.Schedule, error) {
		all, _, err := admin.ReadSchedules(ctx, c.docs)
		return convert(all, func(s *admin.Schedule) schema.Schedule { return schema.Schedule{Schedule: *s} }), err
	},
	clean: func(_ context.Context, _ *review, want, _ *schema.Schedule) error {
		return client.CheckSchedule(&want.Schedule, nil)
	},
	check: checkSchedule,
	put: func(ctx context.Context, c *cluster, want, have *schema.Schedule) error {
		_, err := c.client.AddSchedule(ctx, want.Schedule, have != nil)
		return err
	},
}

func checkSchedule(ctx context.Context, r *review, want, have *schema.Schedule) (err error) {
	if r.schedules == nil {
		if r.schedules, _, err = admin.ReadSchedules(ctx, r.live.docs); err != nil {
			return err
		}
	}
	if err := client.CheckSchedule(&want.Schedule, r.schedules); err != nil {
		return err
	}
	if want.Image != "" {
		err = r.needSource(ctx, want.Image)
	} else {
		err = r.needPath(ctx, want.Volume, want.Path)
	}
	if err == nil && have != nil && shortens(want.Keep, want.Every, have.Keep, have.Every) {
		err = r.risky("the new retention deletes snapshots sooner")
	}
	if err == nil {
		r.schedules = append(slices.DeleteFunc(r.schedules, func(s admin.Schedule) bool { return s.Name == want.Name }), want.Schedule)
	}
	return err
}

// shortens reports whether a retention keeps less than before, by age or by number.
func shortens(keep, every, oldKeep, oldEvery int64) bool {
	return keep < oldKeep || keep/every < oldKeep/oldEvery
}

// needPath is like needDirectory, but also accepts an existing file.
func (r *review) needPath(ctx context.Context, volume, name string) error {
	if !utf8.ValidString(name) {
		return errPathNotUTF8
	}
	if v, err := r.live.volume(ctx, volume); err == nil {
		if info, err := v.Lstat(client.Clean(name)); err == nil && info.Mode().IsRegular() {
			return nil
		}
	}
	return r.needDirectory(ctx, volume, name)
}

var jobKind = &kind[schema.Job]{
	kindInfo: kindInfo{name: "backup_job", stage: Jobs},
	nameOf:   func(j *schema.Job) string { return j.Name },
	read:     readJobs,
	clean: func(ctx context.Context, r *review, want, have *schema.Job) error {
		if want.Image != "" {
			want.Image = admin.FullSource(want.Image)
		}
		switch {
		case r.given("verify_every") && !r.given("verify_parts"):
			want.VerifyParts = 0
		case have == nil && !r.given("verify_every"):
			want.VerifyByDefault(r.given("verify_parts"))
		}
		return want.Normalize()
	},
	check: checkJob,
	put: func(ctx context.Context, c *cluster, want, have *schema.Job) (err error) {
		if have == nil {
			return addJob(ctx, c, want)
		}
		_, err = job.Set(ctx, c.conn, want.Name, func(s *job.Settings) error {
			*s = want.Settings
			return nil
		}, want.SecretKey)
		return err
	},
}

func addJob(ctx context.Context, c *cluster, want *schema.Job) error {
	j, err := job.Add(ctx, c.client, want.Settings, want.SecretKey)
	if err != nil {
		return err
	}
	refusal, err := job.StoreRefusal(ctx, c.docs, j)
	if refusal != "" {
		return errors.Join(errors.New(refusal), job.Remove(ctx, c.client, j.Name))
	}
	return err
}

func readJobs(ctx context.Context, c *cluster) (all []schema.Job, _ error) {
	listed, err := job.List(ctx, c.docs, time.Now())
	if err != nil {
		return nil, err
	}
	for _, status := range listed {
		if status.Corrupt {
			c.warnf("backup job %s is left out, because its record is corrupt", status.Name)
			continue
		}
		j, err := job.Read(ctx, c.docs, status.Name)
		if err != nil {
			return nil, err
		}
		secretKey, err := j.SecretKey(c.secret)
		if c.warnOfSecret(err); !j.Removing {
			all = append(all, schema.Job{Settings: j.Settings, SecretKey: secretKey})
		}
	}
	return all, nil
}

func checkJob(ctx context.Context, r *review, want, have *schema.Job) (err error) {
	switch {
	case want.IsS3() && want.SecretKey == "":
		return missingSecret("secret_key")
	case !want.IsS3() && want.SecretKey != "":
		return errors.New("secret_key applies only to an S3 store")
	case have != nil && (want.Endpoint != have.Endpoint || want.AccessKey != have.AccessKey) && !r.given("secret_key"):
		return errors.New("a new endpoint or access key needs the setting secret_key")
	case want.Image != "":
		err = r.needSource(ctx, want.Image)
	case !want.Site:
		err = r.needVolume(want.Volume)
	}
	if err != nil {
		return err
	}
	if err := want.Check(ctx, r.live.conn, want.SecretKey, have == nil); err != nil {
		return err
	}
	if have != nil && want.KeepsLess(&have.Settings) {
		return r.risky("the new retention deletes backups sooner")
	}
	return nil
}
