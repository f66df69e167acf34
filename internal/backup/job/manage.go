package job

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/vault"
)

// pollEvery is the pause between the requests of a caller that waits for a node.
const pollEvery = 50 * time.Millisecond

// Add stores a new job. A node then prepares the store and takes the first backup.
func Add(ctx context.Context, c *client.Client, s Settings, secretKey string) (*Job, error) {
	if err := checkNewName(s.Name); err != nil {
		return nil, err
	}
	j := &Job{Settings: s, ID: rand.Text(), Created: time.Now().UTC(), Requests: Requests{Prepare: 1, Backup: 1}}
	if err := j.clean(); err != nil {
		return nil, err
	}
	if _, err := sourceOf(c, &j.Settings).snapshots(ctx); err != nil {
		if s.Image != "" && errors.Is(err, ashlar.NotExist) {
			if _, missing := c.VolumeID(ctx, s.Image); missing == nil {
				err = cmderr.Hintf(err, "to back up the volume, write it with a colon: %s:", s.Image)
			}
		}
		return nil, err
	}
	if s.Image != "" {
		var err error
		if j.ImageUUID, err = sourceOf(c, &j.Settings).identity(ctx); err != nil {
			return nil, err
		}
	}
	if err := checkNodes(ctx, c.Admin(), j.Nodes); err != nil {
		return nil, err
	}
	if err := j.encryptKey(ctx, c.Admin(), secretKey); err != nil {
		return nil, err
	}
	if all, _, err := c.Documents(ctx, jobDocuments); err != nil {
		return nil, err
	} else if len(all) >= JobsMax {
		return nil, ashlar.E("add backup job", ashlar.TooBig, j.Name, fmt.Errorf("a cluster can have at most %d backup jobs", JobsMax))
	}
	leftover, err := state.Find(ctx, c, policyDocuments+j.Name) // a job that was removed before 0.12.0 leaves its policy
	if err != nil {
		return nil, err
	}
	j.policyVersion = leftover.Version
	err = j.put(ctx, c)
	if errors.Is(err, ashlar.Exist) {
		if old, err := Read(ctx, c, j.Name); err == nil && old.equals(ctx, c.Admin(), j, secretKey) {
			return old, nil
		}
		err = cmderr.Hintf(ashlar.E("add backup job", ashlar.Exist, j.Name, nil), "choose another name, or change the job with `ashlar backup set %s`", j.Name)
	}
	return j, err
}

func checkNodes(ctx context.Context, a *admin.Conn, names []string) error {
	if len(names) == 0 {
		return nil
	}
	st, err := a.Status(ctx)
	if err != nil {
		return err
	}
	gateways, err := a.GatewayInfos(ctx)
	if gateways == nil && err != nil { // otherwise a gateway does not respond, and is still listed
		return err
	}
	var known []string
	for _, n := range admin.NodesOf(st, gateways) {
		known = append(known, n.Name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return cmderr.Hintf(ashlar.E("node", ashlar.NotExist, name, nil), "run `ashlar node list` to see the nodes")
		}
	}
	return nil
}

func putJSON(ctx context.Context, docs ashlar.DocumentStore, name string, version uint64, v any) error {
	value, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return docs.PutDocuments(ctx, ashlar.Document{Name: name, Version: version, Value: value})
}

// change edits an existing job by compare-and-swap. It may call edit more than once.
func change(ctx context.Context, docs ashlar.DocumentStore, name string, edit func(*Job) error) (j *Job, err error) {
	for range state.ChangeTries {
		if j, err = Read(ctx, docs, name); err != nil {
			return nil, err
		}
		if err = edit(j); err != nil {
			return nil, err
		}
		if err = j.put(ctx, docs); !errors.Is(err, ashlar.Conflict) {
			break
		}
	}
	j.version++ // a lower bound for the new version
	return j, err
}

func (j *Job) checkNotRemoving() error {
	if !j.Removing {
		return nil
	}
	return cmderr.Hintf(ashlar.E("change backup job", ashlar.Busy, j.Name, errors.New("the job is being removed")), "finish the removal with `ashlar backup remove %s`", j.Name)
}

// Set changes the settings of a job. An empty secretKey keeps the stored key. A running backup
// resumes with the new settings. Set takes the change back if it leads to a store inside the cluster.
func Set(ctx context.Context, a *admin.Conn, name string, edit func(*Settings) error, secretKey string) (*Job, error) {
	old, err := Read(ctx, a, name)
	if err != nil {
		return nil, err
	}
	j, err := set(ctx, a, name, edit, secretKey)
	if err != nil || j.route() == old.route() {
		return j, err
	}
	refusal, err := StoreRefusal(ctx, a, j)
	if refusal == "" {
		return j, err
	}
	_, err = change(ctx, a, name, func(j *Job) error {
		j.Settings, j.EncryptedKey = old.Settings, old.EncryptedKey
		return nil
	})
	return nil, errors.Join(fmt.Errorf("cannot change backup job %s: %s", name, refusal), err)
}

func set(ctx context.Context, a *admin.Conn, name string, edit func(*Settings) error, secretKey string) (*Job, error) {
	return change(ctx, a, name, func(j *Job) error {
		nodes, keyBinding := slices.Clone(j.Nodes), j.keyBinding()
		if err := errors.Join(j.checkNotRemoving(), edit(&j.Settings)); err != nil {
			return err
		}
		if err := j.clean(); err != nil {
			return err
		}
		if !slices.Equal(nodes, j.Nodes) {
			if err := checkNodes(ctx, a, j.Nodes); err != nil {
				return err
			}
		}
		if secretKey != "" {
			return j.encryptKey(ctx, a, secretKey)
		}
		if j.keyBinding() != keyBinding {
			return cmderr.Usagef("a new endpoint or access key needs the secret key again: give --access-key and the secret key")
		}
		_, err := j.OpenStore(ctx, a)
		return err
	})
}

// Request asks the nodes for work that is not scheduled. Each field of r is 0 or 1.
func Request(ctx context.Context, docs ashlar.DocumentStore, name string, r Requests) (*Job, error) {
	return change(ctx, docs, name, func(j *Job) error {
		j.Requests.Backup += r.Backup
		j.Requests.Full += r.Full
		j.Requests.Prepare += r.Prepare
		j.Requests.Verify += r.Verify
		return j.checkNotRemoving()
	})
}

// Await waits until the nodes have done the requests of j for which r is not 0, or until an attempt
// at them fails. j is the result of [Add] or [Request]. Await passes each state that it reads to observe.
func Await(ctx context.Context, docs ashlar.DocumentReader, j *Job, r Requests, observe func(*State)) (State, error) {
	t := backupTask
	if r.Verify != 0 {
		t = verifyTask
	}
	return await(ctx, docs, j, t, observe, func(s *State) bool {
		return s.Done.Backup >= r.Backup*j.Requests.Backup && s.Done.Prepare >= r.Prepare*j.Requests.Prepare && s.Done.Verify >= r.Verify*j.Requests.Verify
	})
}

func await(ctx context.Context, docs ashlar.DocumentReader, j *Job, t *task, observe func(*State), done func(*State) bool) (State, error) {
	for {
		now, err := Read(ctx, docs, j.Name)
		if err == nil {
			err = now.checkNotRemoving()
		}
		var s State
		if err == nil {
			s, err = readState(ctx, docs, j)
		}
		if err != nil {
			return s, err
		}
		s = s.withMembers()
		observe(&s)
		ts := t.state(&s)
		switch {
		case ts.Error != "" && ts.Tried >= j.version:
			return s, fmt.Errorf("the %s of job %s failed on node %s: %s", t.name, j.Name, ts.Node, ts.Error)
		case done(&s):
			return s, nil
		case !clock.Sleep(ctx, clock.Real, pollEvery):
			return s, ctx.Err()
		}
	}
}

// Remove stops a job, and deletes it with its snapshots in the cluster. It leaves the backups in the store.
func Remove(ctx context.Context, c *client.Client, name string) error {
	j, err := change(ctx, c, name, func(j *Job) error {
		j.Removing = true
		return nil
	})
	if err != nil && !errors.Is(err, ashlar.Corrupt) {
		return err
	}
	for _, t := range []*task{backupTask, verifyTask} {
		l, err := c.Lock(ctx, t.lock+name, client.EX)
		if err != nil {
			return err
		}
		defer unlock(ctx, l)
	}
	if j != nil { // the snapshots of a corrupt job are unknown
		if err := j.deleteSnapshots(ctx, c); err != nil {
			return cmderr.Hintf(err, "the job is stopped; remove the cause, and run `ashlar backup remove %s` again", name)
		}
	}
	return deleteDocuments(ctx, c, jobDocuments+name, stateDocuments+name, historyDocuments+name, policyDocuments+name)
}

func (j *Job) deleteSnapshots(ctx context.Context, c *client.Client) error {
	if j.Site {
		return j.removeMembers(ctx, c)
	}
	src := sourceOf(c, &j.Settings)
	snapshots, err := src.snapshots(ctx)
	if err == nil {
		err = deleteExcept(ctx, src, snapshots)
	}
	if errors.Is(err, ashlar.NotExist) {
		return nil
	}
	return err
}

// unlock releases a lock. If that fails, the end of the session releases it.
func unlock(ctx context.Context, l *client.Lock) { _ = l.Unlock(ctx) }

// equals reports whether j has the settings, the source and the secret key of a job that is being added.
func (j *Job) equals(ctx context.Context, cluster secretSource, added *Job, secretKey string) bool {
	if j.Removing || j.ImageUUID != added.ImageUUID || !reflect.DeepEqual(j.Settings, added.Settings) {
		return false
	}
	if !j.IsS3() {
		return true
	}
	secret, err := cluster.Secret(ctx)
	if err != nil {
		return false
	}
	key, err := vault.New(secret, vault.BackupStore).Open(j.keyBinding(), j.EncryptedKey)
	return err == nil && string(key) == secretKey
}
