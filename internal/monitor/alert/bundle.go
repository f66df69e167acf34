package alert

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// A machine's whole CA bundle does not fit into a receiver's record. Such a bundle is stored in
// pieces, which change in the same commit as the receiver. Nodes read the records below
// configPrefix every few seconds, but the pieces only after a change.
const (
	bundlePrefix = "alert-ca/" // followed by the receiver's name, a slash and a digit
	// inlineMax is the most bytes of certificates in a receiver's own record.
	inlineMax = 16 << 10
	// authoritiesMax limits the bytes of certificates of one receiver, so that they fit into a commit and into
	// wire.DeliverAlert.
	authoritiesMax = 6 * pieceMax
)

// certificatesOf returns the distinct certificates in a PEM file, without the text between them.
func certificatesOf(file string) (string, error) {
	if strings.Contains(file, "PRIVATE KEY") {
		return "", errors.New("the CA file contains a private key: give a file that has only certificates")
	}
	var out []byte
	seen := map[string]bool{}
	for block, rest := pem.Decode([]byte(file)); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" && !seen[string(block.Bytes)] {
			seen[string(block.Bytes)] = true
			out = append(out, pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})...)
		}
	}
	switch {
	case file != "" && out == nil:
		return "", errors.New("the CA file contains no certificate in PEM format")
	case len(out) > authoritiesMax:
		return "", fmt.Errorf("the CA file has more than %d KiB of certificates: give only the CAs that the server needs", authoritiesMax>>10)
	}
	return string(out), nil
}

// putReceiver stores a receiver with its certificates, or with nil deletes both.
func (c *Config) putReceiver(ctx context.Context, s Store, name string, r *Receiver) error {
	prefix := bundlePrefix + name + "/"
	old, _, err := s.Documents(ctx, prefix)
	if err != nil {
		return err
	}
	record := ashlar.Document{Name: receiverPrefix + name, Version: versionOf(c.docs, receiverPrefix+name)}
	var bundle []byte
	if r != nil {
		stored := *r
		if len(r.Authorities) > inlineMax {
			bundle, stored.Authorities, stored.Bundle = []byte(r.Authorities), "", true
		}
		record.Value = encode(stored)
	}
	return s.PutDocuments(ctx, append(piecesOf(prefix, bundle, old), record)...)
}

// LoadBundles reads the certificates of the receivers that have a bundle. Without them, no
// message can be sent to those receivers.
func (c *Config) LoadBundles(ctx context.Context, from ashlar.DocumentReader) error {
	return c.loadBundles(ctx, from, new(Config))
}

// loadBundles takes the bundles of unchanged receivers from an earlier configuration.
func (c *Config) loadBundles(ctx context.Context, from ashlar.DocumentReader, earlier *Config) (err error) {
	docs := slices.Clone(c.docs)
	for _, r := range c.Receivers {
		if !r.Bundle {
			continue
		}
		prefix := bundlePrefix + r.Name + "/"
		pieces := slices.DeleteFunc(slices.Clone(earlier.docs), func(d ashlar.Document) bool { return !strings.HasPrefix(d.Name, prefix) })
		if len(pieces) == 0 || !earlier.has(r.ID) {
			if pieces, _, err = from.Documents(ctx, prefix); err != nil {
				return err
			}
		}
		docs = append(docs, pieces...)
	}
	*c = *configOf(docs)
	return nil
}
