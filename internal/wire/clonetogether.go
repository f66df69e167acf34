package wire

// CloneTogetherMax is the maximum number of files in a CloneTogether.
const CloneTogetherMax = 64

// CloneTogether clones the files of several images at one instant, all or none. It exists since 0.10.0.
// No clone may have Replace. Answer: Empty.
//
//wire:message 945 change
type CloneTogether struct {
	List []Clone `wire:"CloneTogetherMax"`
}
