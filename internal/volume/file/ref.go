package file

import (
	"github.com/ashlarfs/ashlar/internal/volume/file/metacache"
	"github.com/ashlarfs/ashlar/internal/volume/object"
)

// What an FS is made of, and answers with, besides its own.
type (
	// Ref names the data of a file to the object layer. One that is in use is not
	// modified.
	Ref = object.Ref
	// Meta carries operations to the leader.
	Meta = metacache.Meta
	// View is what may be answered from what is known here, for one request.
	View = metacache.View
	// Listing is how far one that is made in parts has come.
	Listing = metacache.Listing
	// Watch detects whether anyone but one caller changes the metadata of an inode.
	Watch = metacache.Watch
)
