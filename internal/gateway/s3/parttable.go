package s3

import (
	"encoding/base64"
	"encoding/binary"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// The part table of an object has the sizes and the checksums of its parts:
//
//	format version   1 byte, partTableVersion
//	checksum width   1 byte, 0 if there are no checksums
//	sizes            uvarints: size+1 for a part, or 0 and a count of parts that repeat the last size
//	checksums        width bytes for each part
//
// The sizes of wire.PartsMax parts always fit in wire.PartTableMax. The checksums are left out if
// they do not.
const partTableVersion = 1

// tablePart is an entry of a part table. Its number is its position, beginning with 1.
type tablePart struct {
	span
	checksum string // in base64, or empty
}

// encodePartTable returns the table for parts, which is not empty.
func encodePartTable(parts []wire.Part, withChecksums bool) []byte {
	table := []byte{partTableVersion, 0}
	for i := 0; i < len(parts); {
		size, repeats := parts[i].Size, uint64(0)
		for i++; i < len(parts) && parts[i].Size == size; i++ {
			repeats++
		}
		table = binary.AppendUvarint(table, size+1)
		if repeats > 0 {
			table = binary.AppendUvarint(append(table, 0), repeats)
		}
	}
	if !withChecksums {
		return table
	}
	full, width := table, 0
	for i, p := range parts {
		sum, err := base64.StdEncoding.DecodeString(p.Checksum)
		if err != nil || i > 0 && len(sum) != width || len(full)+len(sum) > wire.PartTableMax {
			return table
		}
		full, width = append(full, sum...), len(sum)
	}
	full[1] = byte(width)
	return full
}

// partsOf returns the parts of an object. An object that was not uploaded in parts, or whose table is
// damaged, has none.
func partsOf(o *wire.BucketObject) []tablePart {
	table, count := o.PartTable, int(o.Info.Parts)
	if len(table) < 2 || table[0] != partTableVersion || count > wire.PartsMax {
		return nil
	}
	width, table := int(table[1]), table[2:]
	next := func() (uint64, bool) {
		v, n := binary.Uvarint(table)
		table = table[max(n, 0):]
		return v, n > 0
	}
	parts := make([]tablePart, 0, count)
	var off, size uint64
	for len(parts) < count {
		v, ok := next()
		repeats := uint64(1)
		if v > 0 {
			size = v - 1
		} else if ok {
			repeats, ok = next()
		}
		if !ok || repeats > uint64(count-len(parts)) {
			return nil
		}
		for range repeats {
			if size > o.Size-off {
				return nil
			}
			parts, off = append(parts, tablePart{span: span{off, size}}), off+size
		}
	}
	if off != o.Size || len(table) != width*count {
		return nil
	}
	for i := range parts {
		parts[i].checksum = base64.StdEncoding.EncodeToString(table[i*width : (i+1)*width])
	}
	return parts
}
