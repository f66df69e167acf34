package s3

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/gateway/s3/sigv4"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Limits of headers, in bytes of names and values. They are those of Amazon S3.
const (
	headerSectionMax = 8 << 10
	metadataMax      = 2 << 10 // user metadata, without the prefix of the names
)

const (
	storageClass       = "STANDARD"
	reducedRedundancy  = "REDUCED_REDUNDANCY" // accepted, and stored like storageClass
	defaultContentType = "binary/octet-stream"
	redirectHeader     = "x-amz-website-redirect-location"
)

// standardHeaders are stored with an object. The query parameters response-* override them.
var standardHeaders = []string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type", "Expires"}

// guardedPrefixes begin the names of the headers that must never be ignored. Of these, the server
// knows only supportedHeaders.
var (
	guardedPrefixes = []string{
		"X-Amz-Server-Side-Encryption", "X-Amz-Copy-Source-", "X-Amz-Grant-", "X-Amz-If-", "X-Amz-Object-Lock-",
		"X-Amz-Write-Offset-Bytes", "X-Amz-Rename-Source", "X-Amz-Mfa", "X-Amz-Meta-Snowball-Auto-Extract",
	}
	supportedHeaders = setOf(
		"X-Amz-Copy-Source-Range", "X-Amz-Copy-Source-If-Match", "X-Amz-Copy-Source-If-None-Match",
		"X-Amz-Copy-Source-If-Modified-Since", "X-Amz-Copy-Source-If-Unmodified-Since",
		"X-Amz-Object-Lock-Mode", "X-Amz-Object-Lock-Retain-Until-Date", "X-Amz-Object-Lock-Legal-Hold",
	)
	// deleteConditions are supported only by DELETE.
	deleteConditions = setOf("X-Amz-If-Match-Size", "X-Amz-If-Match-Last-Modified-Time", "X-Amz-If-Match-Initiated-Time")

	otherStorageClasses = setOf("STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER", "GLACIER_IR",
		"DEEP_ARCHIVE", "OUTPOSTS", "SNOW", "EXPRESS_ONEZONE")
)

// checkHeaders refuses the headers that ask for something the operation does not do.
func (r *request) checkHeaders() error {
	for name, values := range r.header {
		for _, v := range values {
			if err := r.checkHeader(name, v); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkHeaderSize(h http.Header) error {
	size := 0
	for name, values := range h {
		for _, v := range values {
			size += len(name) + len(v)
		}
	}
	if size > headerSectionMax {
		return s3err.RequestHeaderSectionTooLarge.New("Your request header section exceeds the maximum allowed size.").
			With("MaxSizeAllowed", strconv.Itoa(headerSectionMax))
	}
	return nil
}

func (r *request) checkHeader(name, value string) error {
	supported := true
	switch method := r.in.Method; {
	case strings.HasPrefix(name, "If-"):
		supported = method == get || method == head ||
			name == "If-Match" && r.op.traits&ifMatch != 0 || name == "If-None-Match" && r.op.traits&ifNoneMatch != 0
	case name == "Content-Range":
		supported = method != put
	case !strings.HasPrefix(name, "X-Amz-"), supportedHeaders[name]:
	case name == encryptionHeader:
		return r.checkEncryption(value)
	case deleteConditions[name]:
		supported = method == del && r.key != ""
	case name == aclHeader && len(r.header[name]) > 1:
		return invalidArgument("x-amz-acl", value, "A request can have only one canned ACL.")
	case name == aclHeader:
		return checkCannedACL(value)
	case name == "X-Amz-Storage-Class":
		if supported = !otherStorageClasses[value]; supported && value != storageClass && value != reducedRedundancy && value != "" {
			return s3err.InvalidStorageClass.New("The storage class you specified is not valid").With("StorageClassRequested", value)
		}
	default:
		supported = !slices.ContainsFunc(guardedPrefixes, func(p string) bool { return strings.HasPrefix(name, p) })
	}
	if !supported {
		return headerNotImplemented(name)
	}
	return nil
}

// storedHeaders returns the headers that an object keeps, under the names that a reply uses.
func storedHeaders(h http.Header) ([]wire.Pair, error) {
	var pairs []wire.Pair
	size := 0
	for name, values := range h {
		value := strings.Join(values, ",")
		if rest, ok := strings.CutPrefix(name, "X-Amz-Meta-"); ok {
			size += len(rest) + len(value)
			pairs = append(pairs, wire.Pair{Name: strings.ToLower(name), Value: value})
			continue
		}
		if name == "Content-Encoding" {
			value = sigv4.ContentEncoding(h)
		}
		switch {
		case value == "":
		case slices.Contains(standardHeaders, name):
			pairs = append(pairs, wire.Pair{Name: name, Value: value})
		case name != "X-Amz-Website-Redirect-Location":
		case value[0] == '/' || strings.HasPrefix(value, "http://") || strings.HasPrefix(value, "https://"):
			pairs = append(pairs, wire.Pair{Name: redirectHeader, Value: value})
		default:
			return nil, s3err.InvalidRedirectLocation.New("The website redirect location must have a prefix of 'http://' or 'https://' or '/'.")
		}
	}
	if size > metadataMax {
		return nil, s3err.MetadataTooLarge.New("Your metadata headers exceed the maximum allowed metadata size").
			With("Size", strconv.Itoa(size)).With("MaxSizeAllowed", strconv.Itoa(metadataMax))
	}
	slices.SortFunc(pairs, func(a, b wire.Pair) int { return cmp.Compare(a.Name, b.Name) })
	return pairs, nil
}

// isTrue reports whether a header has the value "true", in any case.
func (r *request) isTrue(name string) bool { return strings.EqualFold(r.header.Get(name), "true") }

// parseCount parses a number between 0 and 2^31-1. It returns fallback for an empty value.
func parseCount(name, value string, fallback uint32) (uint32, error) {
	if value == "" {
		return fallback, nil
	}
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		return 0, invalidArgument(name, value, "Provided "+name+" not an integer or within integer range")
	}
	if n < 0 {
		return 0, invalidArgument(name, value, "Argument "+name+" must be an integer between 0 and 2147483647")
	}
	return uint32(n), nil
}

// isStoredHeader reports whether storedHeaders can return a name. The metadata of a file that was
// restored or copied by another protocol may have any names.
func isStoredHeader(name string) bool {
	return strings.HasPrefix(name, "x-amz-meta-") || name == redirectHeader || slices.Contains(standardHeaders, name)
}
