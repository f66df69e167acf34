package released

// UndoVolume has volume snapshots and a trash, in the clusters of releases that support them.
const UndoVolume = "undo"

// UndoFiles are the files of its first snapshot.
var UndoFiles = []string{"same", "changed", "deleted"}
