package siteconfig

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/sharedir"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/siteconfig/weakening"
	"github.com/ashlarfs/ashlar/internal/state"
)

type smbServer struct {
	schema.SMB
	served bool // files may name the SID
}

var smbKind = &kind[smbServer]{
	kindInfo: kindInfo{name: "smb", stage: Services},
	read: func(ctx context.Context, c *cluster) ([]smbServer, error) {
		all, err := admin.ReadSMB(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		s := smbServer{schema.SMB{SMBServer: all.Server, SID: all.SID}, len(all.Nodes) > 0}
		if s.served {
			s.SID = all.ServerSID(c.client.Cluster())
		}
		return []smbServer{s}, nil
	},
	clean: func(_ context.Context, r *review, want, have *smbServer) error {
		err := want.Check()
		switch {
		case want.Realm == have.Realm:
		case want.Realm == "":
			r.manual("run `ashlar smb leave` on a gateway")
		default:
			r.manual("run `ashlar smb join` on a gateway, for the domain %s", want.Realm)
		}
		want.Realm, want.SID = have.Realm, cmp.Or(want.SID, have.SID)
		return err
	},
	check: func(ctx context.Context, r *review, want, have *smbServer) error {
		err := admin.ChangeSMBServer(ctx, r.rehearsal.docs, want.copyTo)
		if err != nil || want.SID == have.SID {
			return err
		}
		if err := admin.CheckSMBSID(want.SID); err != nil || !have.served {
			return err
		}
		return r.risky("with another SID, local users lose their rights to the files that they have written here")
	},
	put: func(ctx context.Context, c *cluster, want, have *smbServer) error {
		if want.SID != have.SID {
			if err := c.conn.SetSMBSID(ctx, want.SID); err != nil {
				return err
			}
		}
		return c.conn.ConfigureSMB(ctx, want.copyTo)
	},
}

func (s *smbServer) copyTo(to *admin.SMBServer) {
	realm := to.Realm
	*to = s.SMBServer
	to.Realm = realm
}

var smbUserKind = &kind[schema.SMBUser]{
	kindInfo: kindInfo{name: "smb_user", stage: Services, rehearsed: true},
	nameOf:   func(u *schema.SMBUser) string { return u.Name },
	fold:     strings.ToLower,
	read:     readSMBUsers,
	clean: func(_ context.Context, r *review, want, have *schema.SMBUser) (err error) {
		if have != nil {
			if have.UID != nil && *want.UID != *have.UID {
				r.manual("the user has the ID %d on the gateways' machines; change it to %d there, or the user's files are not accessible", *have.UID, *want.UID)
			}
			want.UID = have.UID
		}
		if r.given("password") {
			want.Hash, err = admin.HashSMBPassword(want.Name, want.Password)
			want.Password = ""
		}
		return err
	},
	check: func(_ context.Context, _ *review, want, _ *schema.SMBUser) error {
		if len(want.Hash) == 0 {
			return missingSecret("password")
		}
		return nil
	},
	put: func(ctx context.Context, c *cluster, want, _ *schema.SMBUser) error {
		return admin.PutSMBUserAccount(ctx, c.docs, c.secret, want.Name, want.Hash, want.CreateAccount)
	},
}

func readSMBUsers(ctx context.Context, c *cluster) ([]schema.SMBUser, error) {
	all, err := admin.ReadSMB(ctx, c.docs)
	if err != nil {
		return nil, err
	}
	gateways, err := state.ReadSMBGateways(ctx, c.docs)
	return convert(all.Users, func(u *admin.SMBUser) schema.SMBUser {
		hash, err := u.Hash(c.secret)
		c.warnOfSecret(err)
		user := schema.SMBUser{Name: u.Name, Hash: hash, CreateAccount: u.CreateAccount}
		for _, g := range gateways {
			if uid, known := g.Accounts[u.Name]; known && user.UID == nil {
				user.UID = &uid
			}
		}
		return user
	}), err
}

var smbPrivilegeKind = &kind[admin.SMBGrant]{
	kindInfo: kindInfo{name: "smb_privilege", stage: Services, rehearsed: true},
	nameOf:   func(g *admin.SMBGrant) string { return strings.TrimSpace(g.Name) },
	fold:     strings.ToLower,
	read: func(ctx context.Context, c *cluster) ([]admin.SMBGrant, error) {
		all, err := admin.ReadSMB(ctx, c.docs)
		if err != nil {
			return nil, err
		}
		return all.Grants, nil
	},
	clean: func(_ context.Context, _ *review, want, have *admin.SMBGrant) error {
		if len(want.Privileges) == 0 { // Check would grant all
			return errors.New("privileges is empty; to revoke all, run `ashlar smb privilege revoke`")
		}
		if have != nil {
			want.Name = have.Name
		}
		return want.Check()
	},
	put: func(ctx context.Context, c *cluster, want, have *admin.SMBGrant) error {
		if err := admin.GrantSMBPrivileges(ctx, c.docs, want.Name, want.Privileges...); err != nil || have == nil {
			return err
		}
		revoked := slices.DeleteFunc(slices.Clone(have.Privileges), func(p string) bool { return slices.Contains(want.Privileges, p) })
		if len(revoked) == 0 {
			return nil
		}
		return admin.RevokeSMBPrivileges(ctx, c.docs, want.Name, revoked...)
	},
	weakens: onUpdate(weakening.SMBPrivileges),
}

var shareKind = &kind[admin.Share]{
	kindInfo: kindInfo{name: "share", stage: Services, rehearsed: true},
	nameOf:   func(s *admin.Share) string { return s.Name },
	fold:     func(name string) string { return strings.ToLower(strings.ReplaceAll(name, " ", "")) },
	read:     func(ctx context.Context, c *cluster) ([]admin.Share, error) { return admin.ReadShares(ctx, c.docs) },
	clean:    func(_ context.Context, _ *review, want, _ *admin.Share) error { return want.Check() },
	check: func(ctx context.Context, r *review, want, have *admin.Share) error {
		if want.Team {
			return r.needTeamDirectory(ctx, want, have)
		}
		dir, _ := want.SplitPath()
		return r.needDirectory(ctx, want.Volume, dir)
	},
	put: func(ctx context.Context, c *cluster, want, _ *admin.Share) error {
		return admin.AddShares(ctx, c.docs, *want)
	},
	weakens: onUpdate(weakening.Share),
}

// needTeamDirectory makes the change give a new team share its directory. Opening existing files to the team is risky.
func (r *review) needTeamDirectory(ctx context.Context, want, have *admin.Share) error {
	if have != nil && have.Team && have.Source() == want.Source() && have.TeamGID == want.TeamGID {
		return nil
	}
	exists, err := r.claimDirectory(ctx, directory{want.Volume, want.Path})
	if err != nil {
		return err
	}
	r.prepare = func(ctx context.Context) error { return r.live.prepareTeam(ctx, want) }
	if !exists {
		r.live.newTeams[directory{want.Volume, want.Path}] = true
		r.change.Notes = append(r.change.Notes, "a missing directory is created for the share's users, who may pass through its parents")
		return nil
	}
	if r.live.volumeStatus(want.Volume) == nil { // the root of a new volume
		return nil
	}
	dir, err := sharedir.Find(ctx, r.live.client, want.Volume, want.Path)
	if err != nil {
		return err
	}
	shares, err := admin.ReadShares(ctx, r.live.docs)
	if err != nil {
		return err
	}
	inUse := slices.ContainsFunc(shares, func(s admin.Share) bool { return s.Team && s.TeamGID == want.TeamGID })
	if has, err := dir.HasTeam(ctx, want.TeamGID); has && !inUse || err != nil || have != nil { // weakening.Share reports an update
		return err
	}
	return r.risky("the share's users get access to all files in " + directory{want.Volume, want.Path}.String() + ", regardless of their owners")
}

// prepareTeam creates a team's directory, or adds the team to its ACLs.
func (c *cluster) prepareTeam(ctx context.Context, s *admin.Share) error {
	dir, err := sharedir.Find(ctx, c.client, s.Volume, s.Path)
	if err != nil {
		return err
	}
	shares, err := admin.ReadShares(ctx, c.docs)
	if err != nil {
		return err
	}
	has, err := dir.HasTeam(ctx, s.TeamGID)
	if !dir.Exists() {
		err = dir.Create(ctx, s.TeamGID, func(string) {})
	} else if err == nil && !has {
		_, err = dir.Grant(ctx, s, shares)
	}
	if err == nil {
		_, err = dir.OpenParents(ctx, s.TeamGID)
	}
	return err
}
