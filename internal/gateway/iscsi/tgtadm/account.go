package tgtadm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

func (j *job) account(ctx context.Context) error {
	user := j.text['u']
	switch j.op {
	case "new":
		return j.newAccount(ctx)
	case "delete":
		var open []string
		err := j.c.Change(ctx, func(all *admin.Targets) error {
			was := asking(all)
			err := all.RemoveAccount(user)
			open = slices.DeleteFunc(was, func(name string) bool { return slices.Contains(asking(all), name) })
			return known(err)
		})
		j.opened(err, open)
		return err
	case "show":
		return j.showAccounts(ctx)
	}
	var open []string
	shared := ""
	err := j.c.Change(ctx, func(all *admin.Targets) error {
		var t *admin.Target
		if j.tid >= 0 {
			if t = all.ByID(uint32(j.tid)); t == nil {
				return refuse(noTarget)
			}
		}
		if j.op == "unbind" {
			was := asking(all)
			err := all.Unbind(t, user, j.outgoing)
			open = slices.DeleteFunc(was, func(name string) bool { return slices.Contains(asking(all), name) })
			return known(err)
		}
		err := all.Bind(t, user, j.outgoing)
		switch {
		case errors.Is(err, ashlar.Busy):
			return refuse(hasOutgoing)
		case errors.Is(err, ashlar.Exist):
			return refuse(userExists)
		}
		shared = all.SharedSecret(t)
		return known(err)
	})
	j.opened(err, open)
	if err == nil && shared != "" {
		fmt.Fprintf(j.std.Err, "  note: the incoming account %s has the same secret as the outgoing account, so logins with mutual CHAP will be refused\n", shared)
	}
	return err
}

// asking lists the targets at which initiators have to prove who they are.
func asking(all *admin.Targets) (out []string) {
	for _, t := range all.List {
		if len(t.Accounts) > 0 {
			out = append(out, t.Name)
		}
	}
	return out
}

// opened warns of targets that lost their last account, as with tgt.
func (j *job) opened(err error, names []string) {
	if err == nil && len(names) > 0 {
		fmt.Fprintf(j.std.Err, "  note: CHAP is no longer required for %s: any initiator that the ACL allows can log in\n", strings.Join(names, ", "))
	}
}

// known says in tgt's words that there is no such account.
func known(err error) error {
	if errors.Is(err, ashlar.NotExist) {
		return refuse(noUser)
	}
	return err
}

// secretAsked has the secret read from standard input instead of standing where
// everybody on the machine can read it.
const secretAsked = "-"

func (j *job) newAccount(ctx context.Context) error {
	secret := []byte(j.text['p'])
	if j.text['p'] == secretAsked {
		s, err := j.std.Secret("CHAP secret for " + j.text['u'])
		if err != nil {
			return err
		}
		secret = s
	}
	err := j.c.Change(ctx, func(all *admin.Targets) error {
		return all.AddAccount(j.text['u'], secret, false)
	})
	if errors.Is(err, ashlar.Exist) {
		return refuse(userExists)
	}
	return err
}

func (j *job) showAccounts(ctx context.Context) error {
	all, err := j.c.Read(ctx)
	if err != nil {
		return err
	}
	if len(all.Accounts) == 0 {
		return nil
	}
	j.printf("Account list:\n")
	for i := range all.Accounts { // the newest first
		j.printf("    %s\n", all.Accounts[len(all.Accounts)-1-i].Name)
	}
	return nil
}
