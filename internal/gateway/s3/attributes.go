package s3

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/wire"
)

var objectAttributes = setOf("ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize")

// getAttributes serves GetObjectAttributes.
func (r *request) getAttributes() error {
	wanted, err := parseAttributes(r.header["X-Amz-Object-Attributes"])
	if err != nil {
		return err
	}
	limit, err := parseCount("max-parts", r.header.Get("X-Amz-Max-Parts"), pageMax)
	if err != nil {
		return err
	}
	after, err := parseCount("part-number-marker", r.header.Get("X-Amz-Part-Number-Marker"), 0)
	if err != nil {
		return err
	}
	o, err := r.bucket.Head(r.ctx, wire.GetObject{Key: r.key, Version: r.version, PartTable: wanted["ObjectParts"]})
	if err == nil {
		err = r.checkReadable(o)
	}
	if err != nil {
		return r.readFailed(err)
	}
	r.set("Last-Modified", httpTime(o.Modified))
	r.setVersion(o)
	x := newXML("GetObjectAttributesResponse")
	if wanted["ETag"] {
		x.text("ETag", o.Info.ETag)
	}
	if c := o.Info.Checksum; wanted["Checksum"] && c.Value != "" {
		c.Value, _, _ = strings.Cut(c.Value, "-") // this reply omits the number of parts
		x.open("Checksum")
		x.checksum(c)
		x.close("Checksum")
	}
	if parts := partsOf(o); len(parts) > 0 {
		writeObjectParts(x, parts, o.Info.Checksum.Algorithm, int(after), int(min(limit, pageMax)))
	}
	if wanted["StorageClass"] {
		x.text("StorageClass", storageClass)
	}
	if wanted["ObjectSize"] {
		x.number("ObjectSize", o.Size)
	}
	return r.sendXML(x)
}

func parseAttributes(lists []string) (map[string]bool, error) {
	wanted := map[string]bool{}
	for name := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if name = strings.TrimSpace(name); objectAttributes[name] {
			wanted[name] = true
		} else if name != "" {
			return nil, invalidArgument("x-amz-object-attributes", name, "Invalid attribute name specified.")
		}
	}
	if len(wanted) == 0 {
		return nil, s3err.InvalidRequest.New("The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty")
	}
	return wanted, nil
}

func writeObjectParts(x *xmlWriter, parts []tablePart, algorithm string, after, limit int) {
	first := min(after, len(parts))
	end := min(first+limit, len(parts))
	x.open("ObjectParts")
	x.number("PartsCount", uint64(len(parts)))
	x.number("PartNumberMarker", uint64(after))
	x.number("NextPartNumberMarker", uint64(end))
	x.number("MaxParts", uint64(limit))
	x.flag("IsTruncated", end < len(parts))
	for i := first; i < end; i++ {
		x.open("Part")
		x.number("PartNumber", uint64(i+1))
		x.number("Size", parts[i].n)
		x.checksum(wire.Checksum{Algorithm: algorithm, Value: parts[i].checksum})
		x.close("Part")
	}
	x.close("ObjectParts")
}
