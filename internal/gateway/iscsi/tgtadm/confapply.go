package tgtadm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// Apply makes the targets that a configuration names be as it says, all of them
// or, with an error, none. Targets that are there already are changed with
// update and left alone without it, with the secrets of their accounts; those it does
// not name stay. done has a line for each target that is named.
func (f *Config) Apply(ctx context.Context, c Cluster, update bool) (done []string, err error) {
	if err := f.media(ctx, c, true); err != nil {
		return nil, err
	}
	err = c.Change(ctx, func(all *admin.Targets) error {
		done, err = f.edit(all, update)
		return err
	})
	return done, err
}

// edit does what Apply does to the targets that there are.
func (f *Config) edit(all *admin.Targets, update bool) (done []string, err error) {
	f.warnings = f.warnings[:f.warned]
	errs := f.applyAccounts(all, update)
	for i := range f.targets {
		t := &f.targets[i]
		what, err := f.applyTarget(all, t, update)
		errs = append(errs, placed(t.at, err))
		done = append(done, what)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return done, f.applyDiscovery(all)
}

func placed(at string, err error) error {
	if err == nil {
		return nil
	}
	return confError{at, err.Error()}
}

// media refuses units with nothing behind them. Before disks are copied it looks at the others.
func (f *Config) media(ctx context.Context, c Cluster, copied bool) error {
	var errs []error
	for _, t := range f.targets {
		for _, u := range t.units {
			if u.Source == "" || u.disk != "" && !copied {
				continue
			}
			_, err := c.Medium(ctx, u.Source)
			if err != nil && !errors.Is(err, ashlar.NotExist) {
				return err
			}
			errs = append(errs, placed(u.at, err))
		}
	}
	return errors.Join(errs...)
}

// applyAccounts makes the accounts of what is made or changed have their secrets.
func (f *Config) applyAccounts(all *admin.Targets, update bool) (errs []error) {
	wanted := map[string]bool{f.discovery.Outgoing: true}
	for _, name := range f.discovery.Accounts {
		wanted[name] = true
	}
	for _, t := range f.targets {
		if _, err := all.Find(t.Name); err == nil && !update {
			continue
		}
		wanted[t.Outgoing] = true
		for _, name := range t.Accounts {
			wanted[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f.accounts)) {
		if a := f.accounts[name]; wanted[name] {
			errs = append(errs, placed(a.at, f.applyAccount(all, name, a, update)))
		}
	}
	return errs
}

// stays returns where an account is in use that is left alone without update, "" if it
// is nowhere.
func (f *Config) stays(all *admin.Targets, name string) string {
	for _, of := range all.AccountUses(name) {
		if of != admin.Discovery || !f.hasDiscovery() {
			return of
		}
	}
	return ""
}

// applyAccount makes an account have the secret that is given.
func (f *Config) applyAccount(all *admin.Targets, name string, a confAccount, update bool) error {
	there := all.Account(name) != nil
	if a.secret == nil {
		if !there {
			return fmt.Errorf("account %s does not exist yet: replace %s with its secret", name, SecretLeftOut)
		}
		return nil
	}
	if there {
		if old, err := all.Secret(name); err == nil && bytes.Equal(old, a.secret) {
			return nil
		}
		if of := f.stays(all, name); of != "" && !update {
			return fmt.Errorf("account %s already has a different secret, which %s uses: to change the secret, apply the file as an update or run `ashlar target account set %s`", name, of, name)
		}
	}
	return all.AddAccount(name, a.secret, there)
}

func (f *Config) applyTarget(all *admin.Targets, c *confTarget, update bool) (string, error) {
	t := c.Target
	old, err := all.Find(t.Name)
	if err != nil {
		x, err := all.Adopt(t)
		if err == nil {
			expand(x)
			f.identify(all, c, x, nil)
			err = f.normalize(x)
		}
		return "target " + t.Name + " created", err
	}
	if !update {
		return "target " + t.Name + " already exists", nil
	}
	if t.ID == 0 {
		t.ID = old.ID
	}
	if o := all.ByID(t.ID); o != nil && o != old {
		return "", fmt.Errorf("target ID %d is already used by %s", t.ID, o.Name)
	}
	expand(&t)
	f.identify(all, c, &t, old)
	if err := f.normalize(&t); err != nil {
		return "", err
	}
	if same(old, &t) {
		return "target " + t.Name + " unchanged", nil
	}
	*old = t
	return "target " + t.Name + " updated", nil
}

func (f *Config) normalize(t *admin.Target) error {
	if f.Normalize == nil {
		return nil
	}
	return f.Normalize(t)
}

// expand puts the numbers of target and unit in the place of ${tid} and ${lun}.
func expand(t *admin.Target) {
	t.LUNs = slices.Clone(t.LUNs)
	for i := range t.LUNs {
		l := &t.LUNs[i]
		r := strings.NewReplacer("${tid}", fmt.Sprint(t.ID), "${lun}", fmt.Sprint(l.Number))
		for _, s := range []*string{&l.Vendor, &l.Product, &l.Revision, &l.Serial, &l.SCSIID} {
			*s = r.Replace(*s)
		}
	}
}

func same(a, b *admin.Target) bool {
	x, err := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err == nil && err2 == nil && bytes.Equal(x, y)
}

// hasDiscovery tells whether the configuration says anything on discovery.
func (f *Config) hasDiscovery() bool {
	return len(f.discovery.Accounts) > 0 || f.discovery.Outgoing != ""
}

// applyDiscovery binds accounts to discovery as the configuration says, if it
// says anything on it.
func (f *Config) applyDiscovery(all *admin.Targets) error {
	if !f.hasDiscovery() {
		return nil
	}
	return all.SetDiscoveryAccounts(f.discovery.Accounts, f.discovery.Outgoing)
}
