package wire

import (
	"net/netip"
	"slices"
)

// Public access to buckets, and the clients of S3 gateways.

const (
	kindS3Client Kind = 1390 // not a message, see codeS3Client
)

// publicRead is the entry of ObjectInfo.Headers that marks a public object.
var publicRead = Pair{"x-amz-acl", "public-read"}

// Public reports whether the object has the ACL public-read. Its bucket decides whether the ACL counts.
func (i *ObjectInfo) Public() bool { return slices.Contains(i.Headers, publicRead) }

// SetPublic gives the object the ACL public-read or private. An object whose headers are at their
// limit stays private. SetPublic does not modify the array of Headers, which may be shared.
func (i *ObjectInfo) SetPublic(public bool) {
	switch {
	case public == i.Public():
	case public:
		headers, c := append(slices.Clone(i.Headers), publicRead), Encoder(nil)
		if codePairs(c, &headers); c.Err() == nil {
			i.Headers = headers
		}
	default:
		i.Headers = slices.DeleteFunc(slices.Clone(i.Headers), func(p Pair) bool { return p == publicRead })
	}
}

// SetObjectACL changes the ACL of a version. The reply is like that of SetObject.
//
//wire:message 1391 change
type SetObjectACL struct {
	BucketRef
	Key     string `wire:"KeyMax"`
	Version VersionID
	Public  bool
}

// ProxiesDocument is the document that holds [TrustedProxies] as JSON.
const ProxiesDocument = "s3proxies"

// TrustedProxies lists the HTTP proxies that may report the addresses of S3 clients.
type TrustedProxies struct {
	Networks []netip.Prefix `json:"networks,omitempty"`
}

// S3Client is the client for which a gateway sends an operation. It affects only the event log.
type S3Client struct {
	Key       string // the name of its S3 key, or "anonymous"
	Addr      string
	Operation string // such as "PutBucketPolicy"
}

// codeS3Client codes the optional client before the body of an Operation. kindS3Client tells it from a body.
func codeS3Client(c *Codec, client **S3Client) {
	if c.reading {
		var next Kind
		if U16(new(*c), &next); next == kindS3Client {
			*client = new(S3Client)
		}
	}
	if s := *client; s != nil {
		U16(c, new(kindS3Client))
		Text(c, &s.Key, EventTextMax)
		Text(c, &s.Addr, EventTextMax)
		Text(c, &s.Operation, EventTextMax)
	}
}
