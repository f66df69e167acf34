package job

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
)

// SiteSource is how users write the source of a site job. No volume or image can have this name.
const SiteSource = "@site"

// SiteIdentity returns the [repository.Backup.Source] of a cluster's site backups.
func SiteIdentity(c *client.Client) string { return fmt.Sprintf("%v/site", c.Cluster()) }

// siteSource is the configuration of the cluster. It has no snapshots, so each of its backups is a full one.
type siteSource struct {
	c        *client.Client
	started  time.Time
	text     []byte
	members  []repository.Member
	warnings []string
}

func (s *siteSource) identity(context.Context) (string, error)           { return SiteIdentity(s.c), nil }
func (*siteSource) snapshots(context.Context) ([]stream.Snapshot, error) { return nil, nil }
func (*siteSource) createSnapshot(context.Context, string) error         { return nil }
func (*siteSource) deleteSnapshot(context.Context, string) error         { return nil }
func (*siteSource) checkBase(context.Context, string) error              { return nil }

func (s *siteSource) open(_ context.Context, _, to string) (openStream, error) {
	return siteStream{s, stream.Header{
		Image: true, Source: SiteIdentity(s.c), Name: SiteSource, Size: uint64(len(s.text)),
		To: stream.Snapshot{ID: rand.Text(), Name: to, Created: s.started}, // the ID prevents a resumption with another text
	}}, nil
}

// siteStream has the form of an image whose data is the text of the configuration.
type siteStream struct {
	source *siteSource
	header stream.Header
}

func (s siteStream) Header() stream.Header                                   { return s.header }
func (s siteStream) Warnings() []string                                      { return s.source.warnings }
func (siteStream) ForBackup([]stream.Range)                                  {}
func (siteStream) DescribeUnreadable(context.Context, []stream.Range) string { return "" }
func (siteStream) Close(context.Context) error                               { return nil }

func (s siteStream) Send(_ context.Context, start stream.Position, emit func(*stream.Record) error) error {
	records := []*stream.Record{{Kind: stream.Resize, At: stream.Position{Item: 1}, Size: s.header.Size}}
	var offset uint64
	for data := range slices.Chunk(s.source.text, stream.DataMax) {
		records = append(records, &stream.Record{Kind: stream.Data, At: stream.Position{Item: 2, Offset: offset}, Offset: offset, Size: uint64(len(data)), Data: data})
		offset += uint64(len(data))
	}
	for _, r := range records {
		if r.At.Before(start) {
			continue
		}
		if err := emit(r); err != nil {
			return err
		}
	}
	return nil
}
