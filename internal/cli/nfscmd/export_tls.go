package nfscmd

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/trust"
)

func newExportTLSCmd(inv *command.Invocation) *cobra.Command {
	return &cobra.Command{
		Use: "tls-files CLIENT-FILE DIRECTORY", Short: "write the client certificate files for NFS over mutual TLS",
		Long: `Converts the client file of an Ashlar key into the three PEM files that tlshd
needs for NFS over mutual TLS: the certificate, the CA certificate and the
private key. The command writes them to DIRECTORY, and prints the matching
section for /etc/tlshd.conf. It does not contact the cluster.

` + exit.Help(exit.OK, exit.Failed, exit.Usage),
		Example: `  ashlar key create web --volume main --output web.toml
  ashlar export tls-files web.toml /etc/ashlar/nfs >/etc/tlshd.conf`,
		Args: command.Args(2, 2),
		RunE: func(_ *cobra.Command, a []string) error { return runExportTLS(inv, a[0], a[1]) },
	}
}

// tlshdFiles are in the order of the blocks of a key's text, with the modes that tlshd asks for.
var tlshdFiles = []struct {
	option, name string
	mode         fs.FileMode
}{{"certificate", "certificate.pem", 0o644}, {"truststore", "authority.pem", 0o644}, {"private_key", "key.pem", 0o600}}

func runExportTLS(inv *command.Invocation, file, dir string) error {
	conf, err := config.LoadClient(file, "")
	if err != nil {
		return err
	}
	key, _, err := trust.Parse(conf.Key)
	if err != nil { // one that is there was checked
		return cmderr.Hintf(command.Failf(ashlar.Invalid, "cannot write the TLS files: the client file %s contains no key", file), "create a key with `ashlar key create NAME --output FILE`")
	}
	text, err := key.Text(nil)
	if err != nil {
		return err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	section, paths := "[authenticate.client]\n", map[string]string{}
	for _, f := range tlshdFiles {
		var block *pem.Block
		block, text = pem.Decode(text)
		path := filepath.Join(dir, f.name)
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // others may have it open
			return err
		}
		if err := errors.Join(os.WriteFile(path, pem.EncodeToMemory(block), f.mode), os.Chmod(path, f.mode)); err != nil {
			return err
		}
		section, paths[f.option] = section+"x509."+f.option+"="+path+"\n", path
	}
	if inv.JSON {
		return command.PrintJSON(inv.Out, paths)
	}
	_, err = fmt.Fprint(inv.Out, section)
	return err
}
