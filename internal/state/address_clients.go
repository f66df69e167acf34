package state

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
)

// The documents that list the TCP connections of a floating address. They change often, so their
// names do not start with AddressDocuments.
//
//	clients/ADDR         the first AddressClientsMax
//	clients-more/ADDR/N  as many again, with N from 1
const (
	addressClients     = "clients/"
	addressClientsMore = "clients-more/"
)

const (
	// AddressClientsMax limits the connections in one document.
	AddressClientsMax = 900
	// AddressConnectionsMax limits the connections of one address. One commit writes them all.
	AddressConnectionsMax = 7 * AddressClientsMax
)

// AddressClient is a TCP connection to a floating address.
type AddressClient struct {
	Port uint16         `json:"port"` // server port
	From netip.AddrPort `json:"from"`
}

// SetAddressClients records the first AddressConnectionsMax connections of an address for its next
// owner.
func SetAddressClients(ctx context.Context, docs ashlar.DocumentStore, addr netip.Addr, all []AddressClient) (err error) {
	for range ChangeTries {
		if err = putAddressClients(ctx, docs, addr, all); !errors.Is(err, ashlar.Conflict) && !errors.Is(err, ashlar.Exist) {
			break
		}
	}
	return err
}

func putAddressClients(ctx context.Context, docs ashlar.DocumentStore, addr netip.Addr, all []AddressClient) error {
	was, _, err := readAddressClients(ctx, docs, addr.String())
	if err != nil {
		return err
	}
	var changed []ashlar.Document
	for page := range AddressConnectionsMax / AddressClientsMax {
		d := ashlar.Document{Name: addressClients + addr.String()}
		if page > 0 {
			d.Name = fmt.Sprintf("%s%s/%d", addressClientsMore, addr, page)
		}
		if n := min(len(all), AddressClientsMax); n > 0 {
			if d.Value, err = json.Marshal(all[:n]); err != nil {
				return err
			}
			all = all[n:]
		}
		if d.Version = was[d.Name].Version; !bytes.Equal(d.Value, was[d.Name].Value) {
			changed = append(changed, d)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return docs.PutDocuments(ctx, changed...)
}

// AddressClients returns the recorded connections by address.
func AddressClients(ctx context.Context, docs ashlar.DocumentReader) (map[netip.Addr][]AddressClient, error) {
	_, all, err := readAddressClients(ctx, docs, "")
	return all, err
}

// ClientsOfAddress returns the recorded connections of one address.
func ClientsOfAddress(ctx context.Context, docs ashlar.DocumentReader, addr netip.Addr) ([]AddressClient, error) {
	_, all, err := readAddressClients(ctx, docs, addr.String())
	return all[addr], err
}

// readAddressClients reads the addresses whose text starts with begin. It returns their documents by
// name, and their connections.
func readAddressClients(ctx context.Context, docs ashlar.DocumentReader, begin string) (map[string]ashlar.Document, map[netip.Addr][]AddressClient, error) {
	named, out := map[string]ashlar.Document{}, map[netip.Addr][]AddressClient{}
	for _, prefix := range []string{addressClients, addressClientsMore} {
		list, _, err := docs.Documents(ctx, prefix+begin)
		if err != nil {
			return nil, nil, err
		}
		for _, d := range list {
			addr, aerr := netip.ParseAddr(strings.Split(d.Name, "/")[1])
			var page []AddressClient
			if err := errors.Join(aerr, json.Unmarshal(d.Value, &page)); err != nil {
				return nil, nil, ashlar.E("read", ashlar.Corrupt, "configuration record "+d.Name, err)
			}
			named[d.Name], out[addr] = d, slices.Concat(out[addr], page)
		}
	}
	return named, out, nil
}
