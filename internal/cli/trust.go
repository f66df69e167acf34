package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func newTrustCmd(g *global) *cobra.Command {
	return newNoun("trust", "see who is let in, encrypt data, retire the secret",
		`Nodes and clients speak TLS 1.3, and know each other by certificates of the
masters' authority or, until it is retired, by the cluster's secret. The
contents of files and images are authenticated, and encrypted if you say so.`,
		`  ashlar trust status
  ashlar trust encrypt on`,
		newTrustStatusCmd(g), newTrustEncryptCmd(g), newTrustRetireCmd(g), newTrustAuthorityCmd(g))
}

// trustInfo is how a cluster stands with trust.
type trustInfo struct {
	Authority     string   `json:"authority_sha256"`
	EncryptData   bool     `json:"encrypt_data"`
	SecretRetired bool     `json:"secret_retired"`
	Caller        string   `json:"caller"`
	Uncertified   []string `json:"nodes_without_certificate"`
	BySecret      []string `json:"connected_by_secret"`

	trust  wire.Trust
	keys   *wire.Keys
	status *wire.Status
	nodes  []string // of every role
}

func (a *admin) trust(ctx context.Context) (*trustInfo, error) {
	var now wire.TrustNow
	err := a.call(ctx, &wire.WatchTrust{}, &now)
	if err != nil {
		return nil, needsUpgrade(err)
	}
	t := &trustInfo{
		Authority: fmt.Sprintf("%x", sha256.Sum256(now.Trust.Authority)), EncryptData: now.Trust.EncryptData, SecretRetired: now.Trust.SecretRetired,
		BySecret: []string{}, trust: now.Trust,
	}
	if t.keys, err = a.keys(ctx); err != nil {
		return nil, err
	}
	if t.status, err = a.Status(ctx); err != nil {
		return nil, err
	}
	gateways, err := client.Gateways(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes(t.status, nil) {
		t.nodes = append(t.nodes, n.Name)
	}
	for _, n := range gateways {
		if !slices.Contains(t.nodes, n.Name) {
			t.nodes = append(t.nodes, n.Name)
		}
	}
	certified := map[string]bool{}
	for _, k := range t.keys.Keys {
		if k.Holder.Kind == wire.HolderNode && k.Revoked == 0 {
			certified[k.Holder.Name] = true
		}
	}
	t.Uncertified = slices.DeleteFunc(append([]string{}, t.nodes...), func(name string) bool { return certified[name] })
	for _, u := range t.keys.BySecret {
		t.BySecret = append(t.BySecret, u.Name+" at "+u.Addr)
	}
	t.Caller = t.keys.Caller.String()
	return t, nil
}

// withTrust returns the RunE of a command that begins with a look at trust.
func (g *global) withTrust(fn func(ctx context.Context, a *admin, t *trustInfo, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return g.admin(func(a *admin) error {
			t, err := a.trust(c.Context())
			if err != nil {
				return err
			}
			return fn(c.Context(), a, t, args)
		})
	}
}

// setTrust makes a change, and prints how things stand then.
func (g *global) setTrust(ctx context.Context, a *admin, t *trustInfo, change wire.TrustChange) error {
	if err := a.call(ctx, &wire.SetTrust{Version: t.trust.Version, Change: change}, nil); err != nil {
		return err
	}
	t, err := a.trust(ctx)
	if err != nil {
		return err
	}
	return t.print(g)
}

func (t *trustInfo) print(g *global) error {
	if g.json {
		return printJSON(g.Out, t)
	}
	g.sayf("authority  SHA-256 %s", t.Authority)
	g.sayf("you are    %s", t.Caller)
	g.sayf("nodes      %d of %d have a certificate", len(t.nodes)-len(t.Uncertified), len(t.nodes))
	for _, name := range t.Uncertified {
		g.sayf("           %s has none", name)
	}
	if t.EncryptData {
		g.sayf("data       encrypted")
	} else {
		g.sayf("data       authenticated, not encrypted: `ashlar trust encrypt on`")
	}
	if t.SecretRetired {
		g.sayf("secret     retired: it lets nobody in")
		return nil
	}
	g.sayf("secret     may do everything, by older releases without TLS: `ashlar trust retire-secret`")
	for _, user := range t.BySecret {
		g.sayf("           in use by %s", user)
	}
	return nil
}

func newTrustStatusCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show what protects the cluster",
		Long: "Shows whether data is encrypted, which nodes lack a certificate, and who still\nuses the secret.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust status
  ashlar trust status -json`,
		Args: args(0, 0),
		RunE: g.withTrust(func(_ context.Context, _ *admin, t *trustInfo, _ []string) error { return t.print(g) }),
	}
}

func newTrustEncryptCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt on|off", Short: "encrypt the contents of files and images on the wire",
		Long: `Switches, at once and under load, whether data between nodes and with clients is
encrypted. It is authenticated either way, and all else is always encrypted.
Programs of a release without TLS do neither, until the secret is retired.

On says that the network is not to be believed. A closed connection then no
longer proves a process dead, so clients wait as long for one that was killed as
for a machine that fell silent: some seconds.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust encrypt on
  ashlar trust encrypt off`,
		Args: args(1, 1), ValidArgs: []string{"on", "off"},
		RunE: g.withTrust(func(ctx context.Context, a *admin, t *trustInfo, args []string) error {
			change, ok := map[string]wire.TrustChange{"on": wire.EncryptData, "off": wire.AuthenticateData}[strings.ToLower(args[0])]
			if !ok {
				return usagef("%q: want on or off", args[0])
			}
			return g.setTrust(ctx, a, t, change)
		}),
	}
}

func newTrustRetireCmd(g *global) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "retire-secret", Short: "let nobody in by the secret any more",
		Long: `From now on only certificates are let in, and only by TLS: copies of the secret
open nothing, and releases without TLS are refused. There is no way back.

It is refused while a node has no certificate or somebody is connected by the
secret. Run it as root on a node, or with a key that administers. Nodes keep
their secret file: what the masters store is sealed under it.

` + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust status
  ashlar trust retire-secret`,
		Args: args(0, 0),
		RunE: g.withTrust(func(ctx context.Context, a *admin, t *trustInfo, _ []string) error {
			if err := t.mayRetire(force); err != nil {
				return err
			}
			return g.setTrust(ctx, a, t, wire.RetireSecret)
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "shut out those who still need it")
	return c
}

// noMajority is what no --force overrides: it takes a leader to let a node in again.
const noMajority = "too few masters would be left to have a leader, or to let the others in again"

// majorityWithout tells whether most masters are up, have a certificate, and are not that node.
func (t *trustInfo) majorityWithout(node string) bool {
	var voters, left int
	for _, m := range t.status.Masters {
		if m.Learner {
			continue
		}
		if voters++; m.Alive && m.Name != node && !slices.Contains(t.Uncertified, m.Name) {
			left++
		}
	}
	return left > voters/2
}

// mayRetire says whom retiring the secret would shut out.
func (t *trustInfo) mayRetire(force bool) error {
	busy := func(why string) error { return ashlar.E("retire secret", ashlar.Busy, "", errors.New(why)) }
	for _, u := range t.keys.BySecret {
		if slices.Contains(t.nodes, u.Name) && !slices.Contains(t.Uncertified, u.Name) { // it has gone back to an older release
			t.Uncertified = append(t.Uncertified, u.Name)
		}
	}
	switch {
	case t.keys.Caller.Kind == wire.HolderSecret:
		return hintf(busy("this command has come in by it"), "run `ashlar key create ops --admin`, and this again with --cluster ops.toml")
	case !t.SecretRetired && !t.majorityWithout(""):
		return hintf(busy(noMajority), "upgrade and start the masters first: `ashlar trust status` shows who has no certificate")
	case force || t.SecretRetired:
		return nil
	case len(t.Uncertified) > 0:
		return hintf(busy("without a certificate: "+strings.Join(t.Uncertified, ", ")), "upgrade and start them, or remove them; --force shuts them out")
	case len(t.BySecret) > 0:
		return hintf(busy("connected by it: "+strings.Join(t.BySecret, ", ")), "restart them with this release and a key of `ashlar key create`; --force shuts them out")
	}
	return nil
}

func newTrustAuthorityCmd(g *global) *cobra.Command {
	return &cobra.Command{
		Use: "authority", Short: "print the certificate of the cluster's authority",
		Long: "Prints it as PEM, for clients of other protocols that are to believe the nodes.\nIt is no secret.\n\n" + exits(exitOK, exitFailed, exitUsage, exitUnavailable),
		Example: `  ashlar trust authority > ashlar-ca.pem
  ashlar trust authority | openssl x509 -noout -text`,
		Args: args(0, 0),
		RunE: g.withTrust(func(_ context.Context, _ *admin, t *trustInfo, _ []string) error {
			text := trust.CertificateText(t.trust.Authority)
			if g.json {
				return printJSON(g.Out, map[string]string{"certificate": string(text)})
			}
			_, err := g.Out.Write(text)
			return err
		}),
	}
}
