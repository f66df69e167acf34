package schema

import (
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
)

// Image has the settings of an image.
type Image struct {
	Name      string         `json:"name"`
	Size      uint64         `json:"size"`
	BlockSize uint32         `json:"block_size"`
	Limits    admin.IOLimits `json:"limits,omitzero"`
}

// Images describes an image.
var Images = field.NewTable(func(i *Image) field.Fields {
	return field.Fields{
		{Var: &i.Name, Is: field.Required, Help: "name of the image, as POOL/IMAGE"},
		{Var: &i.Size, Flag: "size", Type: field.Size, Is: field.Required | field.CreateOnly, Help: "size of the image, such as 10GiB; at most 64TiB"},
		{
			Var: &i.BlockSize, Flag: "block-size", Is: field.Kept | field.Fixed | field.CreateOnly, Default: 512, Zero: "0", Choices: []string{"512", "4096"},
			Help: "logical block size in bytes: 512 or 4096",
		},
		{Var: &i.Limits, Help: "limits of IOPS and bandwidth"},
	}
})

// IOLimits describes the limits of an image.
var IOLimits = field.NewTable(func(l *admin.IOLimits) field.Fields {
	return field.Fields{
		{Var: &l.IOPS, Flag: "iops", Zero: "0", Help: "maximum requests per second; 0 means no limit"},
		{Var: &l.Bandwidth, Flag: "bandwidth", Type: field.Size, Zero: "0", Help: "maximum bytes per second, such as 100MiB; 0 means no limit"},
		{Var: &l.BurstMS, Flag: "burst", Unit: time.Millisecond, Zero: "0", Help: "allow bursts, by saving up unused I/O for at most this time (default 1s)"},
	}
})

// ImageOwner is the preferred gateway of an image or file.
type ImageOwner struct {
	Source  string `json:"source"`
	Gateway string `json:"gateway"`
}

// ImageOwners describes the preferred gateway of an image or file.
var ImageOwners = field.NewTable(func(o *ImageOwner) field.Fields {
	return field.Fields{
		{Var: &o.Source, Is: field.Required, Help: "image as POOL/IMAGE, or file as VOLUME:/PATH"},
		{Var: &o.Gateway, Is: field.Required, Help: "name of the gateway"},
	}
})
