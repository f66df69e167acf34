package siteconfig

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// secretClientComment starts a line of a backup's configuration that names a client with the cluster secret.
// It is a comment, because the client is no setting.
const secretClientComment = "# connected with the cluster secret: "

// secretClientComments returns the lines for the clients that are connected now.
func secretClientComments(ctx context.Context, a *admin.Conn) ([]byte, error) {
	t, err := a.Trust(ctx)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, client := range t.BySecret {
		at := strings.LastIndex(client, " ") + 1
		if host, _, err := net.SplitHostPort(client[at:]); err == nil {
			client = client[:at] + host
		}
		lines = append(lines, secretClientComment+ashlar.Escaped(client)+"\n")
	}
	slices.Sort(lines)
	return []byte(strings.Join(slices.Compact(lines), "")), nil
}

// parseSecretClients reads the result of secretClientComments at the start of a file.
func parseSecretClients(text []byte) (clients []string) {
	for line := range bytes.Lines(text) {
		client, ok := bytes.CutPrefix(line, []byte(secretClientComment))
		if !ok {
			break
		}
		clients = append(clients, ashlar.Escaped(strings.TrimSpace(string(client))))
	}
	return clients
}

// ClientNotes returns a sentence for each group of clients that needs a change before it can use a new cluster with this file.
func (f *File) ClientNotes() (notes []string) {
	if !slices.ContainsFunc(f.items[trustKind.name], func(raw rawItem) bool { return raw["secret_retired"] == true }) {
		note := "clients that use the cluster secret need a key, or the new secret and client.toml"
		if len(f.secretClients) > 0 {
			note += "; these were connected during the backup: " + strings.Join(f.secretClients, ", ")
		}
		notes = append(notes, note)
	}
	var clients []string
	for _, raw := range f.items[exportKind.name] {
		e, _ := exportKind.decode(raw, nil) // Parse has checked the item
		for _, r := range e.Rules {
			if r.Xprtsec != "" && r.TakesXprtsec(admin.XprtsecMTLS) {
				clients = append(clients, ashlar.Escaped(fmt.Sprintf("%s of export %s", r.To, exportKind.nameOf(e))))
			}
		}
	}
	if len(clients) > 0 {
		notes = append(notes, "NFS clients that use TLS need the output of `ashlar trust authority` in their x509.truststore, "+
			"unless the gateways have your own nfs_certificate; check the clients "+strings.Join(clients, ", "))
	}
	if len(f.items[bucketKind.name])+len(f.items[s3KeyKind.name]) > 0 {
		notes = append(notes, "S3 clients that use HTTPS need the output of `ashlar trust authority` as their CA file, unless the gateways have your own certificate")
	}
	return append(notes, "browsers, Prometheus and other programs that trust the old cluster's CA need the output of `ashlar trust authority`")
}
