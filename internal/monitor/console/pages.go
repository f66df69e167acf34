package console

const noQuota = "No directory has a quota."

// pages is all of them, in the order of the menu.
var pages = []*page{
	{Path: "/", Title: "Overview", template: "overview", body: (*pageView).overview, charts: []string{"throughput", "requests", "latency"}},
	{Path: "/tasks", Title: "Tasks", template: "tasks", body: (*pageView).tasks, rights: taskRights},
	{Path: "/charts", Title: "Charts", charts: allCharts},
	{Path: "/events", Title: "Events", actions: []action{{"Search older events", "events: --since=7d"}}, panels: []panel{
		{title: "Latest events", make: (*pageView).listEvents, empty: "No events have been recorded yet."},
	}},

	{Heading: "Storage", Path: "/nodes", Title: "Nodes", actions: []action{{"Invite a node", "node token"}}, panels: []panel{
		{title: "Nodes", command: "node list"},
		{title: "Load", make: (*pageView).listLoads},
		{title: "Masters", make: (*pageView).listMasters, actions: []action{{"Add a master", "node add"}}},
		{title: "Gateways", command: "gateway list", every: seldom, empty: "No node has the gateway role."},
		{title: "Releases", command: "upgrade status", actions: []action{{"Finish the upgrade", "upgrade finish"}}},
	}},
	{
		Path: "/node", Title: "Node", under: "/nodes", charts: []string{"throughput", "latency", "disks", "syncs", "cpu", "memory"},
		actions: []action{{"Drain", "node drain: {}"}, {"Undrain", "node undrain: {}"}, {"Remove", "node remove: {}"}},
		panels: []panel{
			{title: "Roles and disks", command: "node info: {}"},
			{title: "Current state", command: "why: node {}", every: often, actions: []action{{"What if it fails?", "why: --if-lost={}"}}},
		},
	},
	{
		Path: "/gateway", Title: "Gateway", under: "/nodes", charts: []string{"iscsi", "nfs", "s3", "gateways"},
		actions: []action{{"Drain", "gateway drain: {}"}, {"Undrain", "gateway undrain: {}"}},
		panels:  []panel{{title: "Services and sessions", command: "gateway info: {}", every: seldom}},
	},
	{Path: "/disks", Title: "Disks", actions: []action{{"Add a disk", "disk add"}, {"Replace a disk", "/task/replace"}, {"Scrub all", "disk scrub"}}, panels: []panel{
		{title: "Disks", command: "disk list", empty: "No node has a disk yet."},
		{title: "Automatic scrub", command: "scrub status", actions: []action{{"Edit", "scrub set"}, {"Pause", "scrub pause"}, {"Resume", "scrub resume"}}},
		{title: "Load", make: (*pageView).listDiskLoads},
		{title: "Encryption at rest", command: "encryption status", every: seldom, actions: []action{{"Edit", "encryption require"}, {"Edit the recovery keys", "encryption recovery-key"}}},
	}},
	{
		Path: "/disk", Title: "Disk", under: "/disks",
		actions: []action{
			{"Scrub", "disk scrub: {}"}, {"Drain", "disk drain: {}"}, {"Undrain", "disk undrain: {}"}, {"Edit", "disk set: {}"},
			{"Accept", "disk accept: {}"}, {"Replace", "/task/replace?disk={}"}, {"Remove", "disk remove: {}"},
		},
		panels: []panel{
			{title: "Current state", command: "why: disk {}", every: often, actions: []action{{"What if it fails?", "why: --if-lost={}"}}},
			{title: "Contents", command: "disk info: {}"},
		},
	},
	{Path: "/metadata", Title: "Metadata backups", actions: []action{{"Back up now", "metadata backup"}, {"Edit", "metadata set"}}, panels: []panel{
		{title: "State and settings", command: "metadata status"},
		{title: "Copies", command: "metadata list", every: seldom, empty: "No backup yet. The first one is taken a few minutes after the cluster was created."},
	}},
	{Path: "/pools", Title: "Pools and groups", actions: []action{{"New pool", "pool create"}}, panels: []panel{
		{title: "Pools", command: "pool list", each: []action{{"Edit", "pool set: {pool}"}}},
		{
			title: "Cold tiers", command: "tier status", actions: []action{{"Add a tier", "tier set"}},
			empty: "No pool has a cold tier. A tier stores idle data with erasure coding, which needs less space than replicas.",
			each:  []action{{"Edit", "tier set: {pool}"}, {"Flush", "tier flush: {pool}"}, {"Turn off", "tier off: {pool}"}},
		},
		{
			title: "Pools of directories", command: "pool directories", every: seldom, empty: "No volume yet.",
			actions: []action{{"Assign a pool", "pool assign"}, {"Unassign", "pool unassign"}}, each: []action{{"Edit", "pool assign: {path} {pool}"}},
		},
		{title: "Repair", command: "repair status", each: []action{{"Pause", "repair pause: {pool}"}, {"Resume", "repair resume: {pool}"}}},
		{title: "Placement groups", make: (*pageView).listGroups},
		{
			title: "Lost data", command: "lost history", every: seldom, empty: "No loss of data is recorded.",
			actions: []action{{"List unavailable files", "lost list"}}, each: []action{{"Files", "lost list: {loss}"}},
		},
		{
			title: "Damaged files", command: "lost blocks", every: seldom, empty: "No file has unreadable or ambiguous blocks.",
			actions: []action{{"Salvage", "lost salvage"}, {"Acknowledge", "lost acknowledge"}},
		},
	}},
	{Path: "/pool", Title: "Pool", under: "/pools", actions: []action{{"Edit", "pool set: {}"}, {"Set the cold tier", "tier set: {}"}, {"Delete", "pool delete: {}"}}, panels: []panel{
		{title: "Policy and groups", command: "pool info: {}"},
	}},
	{Path: "/group", Title: "Placement group", under: "/pools", panels: []panel{
		{title: "Current state", command: "why: pg {}", every: often},
	}},

	{Heading: "Data", Path: "/volumes", Title: "Volumes", actions: []action{{"New volume", "volume create"}}, panels: []panel{
		{
			title: "Volumes", command: "volume list", empty: "No volume yet. A volume is a tree of files that clients mount.",
			each: []action{{"Browse", "/files?path={volume}:/"}, {"Edit", "volume set: {volume}"}},
		},
		{
			title: "Snapshot schedules", command: "snapshot schedule list", every: seldom, empty: "No snapshot schedule yet. A schedule takes snapshots automatically.",
			actions: []action{{"New schedule", "snapshot schedule add"}}, each: []action{{"Edit", "snapshot schedule add: {name} --replace=true"}},
		},
	}},
	{
		Path: "/volume", Title: "Volume", under: "/volumes",
		actions: []action{
			{"Browse", "/files?path={}:/"}, {"Share a folder", "/task/share?volume={}"}, {"Clone a tree", "fs snapshot: {}:/"}, {"Edit", "volume set: {}"}, {"Delete", "volume delete: {}"},
		},
		panels: []panel{
			{title: "Size and layout", command: "volume info: {}"},
			{
				title: "Snapshots", command: "snapshot list: {}", every: seldom, empty: "No snapshot yet. Snapshots are instant, and you can take them while the volume is in use.",
				actions: []action{{"New snapshot", "snapshot create: {}"}},
				each:    []action{{"Browse", "/files?path={}:/&in=snapshot&version={snapshot}"}, {"Roll back", "snapshot rollback: {snapshot}"}, {"Delete", "snapshot delete: {snapshot}"}},
			},
			{title: "Quotas", command: "quota list: {}", every: seldom, empty: noQuota, actions: []action{{"Set a quota", "quota set: {}:/"}}, each: []action{{"Edit", "quota set: {path}"}}},
		},
	},
	{Path: "/schedule", Title: "Schedule", under: "/volumes", actions: []action{{"Edit", "snapshot schedule add: {} --replace=true"}, {"Remove", "snapshot schedule remove: {}"}}, panels: []panel{
		{title: "Times and snapshots", command: "snapshot schedule list: {}", every: seldom},
	}},
	{Path: "/files", Title: "Files", template: "files", body: (*pageView).browse, rights: browseRights},
	{Path: "/backups", Title: "Backups", actions: []action{{"Set up a backup", "/task/backup"}, {"Add a job with all options", "backup add"}}, panels: []panel{{
		title: "Backup jobs", command: "backup status", every: often, empty: "No backup job yet. A job copies a volume, an image or the whole site to a store outside the cluster.",
		each: []action{{"Edit", "backup set: {job}"}},
	}}},
	{
		Path: "/backup", Title: "Backup job", under: "/backups",
		actions: []action{
			{"Back up now", "backup run: {}"}, {"Verify", "backup run: {} --verify=true"}, {"Restore", "backup restore: {}"}, {"Edit", "backup set: {}"}, {"Remove", "backup remove: {}"},
		},
		panels: []panel{{title: "State and backups", command: "backup status: {}", every: often, each: []action{
			{"Browse", "/files?in=backup&version={}/{backup}"}, {"Restore", "backup restore: {} --backup={backup}"},
			{"Protect", "backup protect: {} {unprotected}"}, {"Unprotect", "backup unprotect: {} {protected}"}, {"Delete", "backup delete: {} {unprotected}"},
		}}},
	},
	{Path: "/usage", Title: "Used space", template: "usage", body: (*pageView).usage},
	{Path: "/quotas", Title: "Quotas", actions: []action{{"Set a quota", "quota set"}}, panels: []panel{{
		title: "Quotas", command: "quota list", every: seldom, empty: noQuota,
		each: []action{{"Edit", "quota set: {path}"}, {"Remove", "quota remove: {path}"}},
	}, {
		title: "Users and groups", command: "quota report", every: seldom, empty: "No volume has a user or group quota.",
		each: []action{{"Edit", "quota set: {volume}:/ --user={user} --group={group}"}, {"Remove", "quota remove: {volume}:/ --user={user} --group={group}"}},
	}}},
	{Path: "/trash", Title: "Trash", actions: []action{{"Search", "trash list"}, {"Restore", "trash restore"}, {"Empty", "trash empty"}}, panels: []panel{
		{title: "Retention and size", command: "trash status", empty: "No volume yet.", each: []action{
			{"Browse", "/files?path={volume-name}:/&in=trash"}, {"Edit", "trash set: {volume-name}"}, {"Edit", "trash set: --images={pool-name}"},
		}},
		{
			title: "Recently deleted files", command: "trash list", every: seldom, empty: "The trash has no files.",
			each: []action{{"Restore", "/task/restore?path={path}&trash={id}"}},
		},
		{
			title: "Deleted images", command: "trash list: --images=true", every: seldom, empty: "The trash has no images.",
			each: []action{{"Restore", "trash restore: --image={image} --id={id}"}, {"Delete", "trash empty: --image={image} --id={id}"}},
		},
		{
			title: "Deleted volumes", command: "trash list: --volumes=true", every: seldom, empty: "The trash has no volumes.",
			each: []action{{"Restore", "trash restore: --volume={volume} --id={id}"}, {"Delete", "trash empty: --volume={volume} --id={id}"}},
		},
	}},
	{Path: "/images", Title: "Images", actions: []action{{"Create a disk for a host", "/task/disk"}, {"New image", "image create"}}, panels: []panel{
		{title: "Images", command: "image list", every: seldom, empty: "No image yet. An image is a virtual disk, served by iSCSI or NBD."},
	}},
	{
		Path: "/image", Title: "Image", under: "/images",
		actions: []action{
			{"Resize", "image resize: {}"}, {"Limit", "image limit: {}"}, {"Clone", "image clone: {}"}, {"Rename", "image rename: {}"}, {"Flatten", "image flatten: {}"},
			{"Move", "image own: {}"}, {"Delete", "image delete: {}"},
		},
		panels: []panel{
			{title: "Size and origin", command: "image info: {}", every: seldom},
			{
				title: "Snapshots", command: "image snapshot list: {}", every: seldom, empty: "No snapshot yet. Snapshots are instant, and you can take them while the image is in use.",
				actions: []action{{"New snapshot", "image snapshot create: {}"}},
				each:    []action{{"Clone", "image clone: {snapshot}"}, {"Roll back", "image snapshot rollback: {snapshot}"}, {"Delete", "image snapshot delete: {snapshot}"}},
			},
		},
	},

	{Heading: "Serving", Path: "/targets", Title: "iSCSI targets", actions: []action{{"Create a disk for a host", "/task/disk"}, {"New target", "target create"}, {"Apply a targets.conf", "target apply"}}, panels: []panel{
		{title: "Targets", command: "target list", every: seldom, empty: "You have not created a target yet. A target serves images to initiators.", each: []action{{"Edit", "target set: {target}"}}},
		{
			title: "Targets of Kubernetes volumes", command: "target published list", every: seldom, empty: "No block volume is attached to a Kubernetes node.",
			each: []action{{"Remove", "target published remove: {image}"}},
		},
		{
			title: "CHAP accounts", command: "target account list", every: seldom, empty: "No account yet. Bind an account to a target to make initiators authenticate.",
			actions: []action{{"New account", "target account add"}},
			each:    []action{{"Edit", "target account set: {account}"}, {"Bind", "target account bind: {account}"}, {"Unbind", "target account unbind: {account}"}, {"Delete", "target account delete: {account}"}},
		},
		{title: "Portals", command: "target portal list", every: seldom, actions: []action{{"Add a portal", "target portal add"}, {"Remove a portal", "target portal remove"}}},
	}},
	{
		Path: "/target", Title: "Target", under: "/targets",
		actions: []action{{"Allow", "target acl allow: {}"}, {"Deny", "target acl deny: {}"}, {"Edit", "target set: {}"}, {"Delete", "target delete: {}"}},
		panels: []panel{{
			title: "Logical units and sessions", command: "target info: {}", every: seldom,
			actions: []action{{"Add a logical unit", "target lun add: {}"}, {"Settings for initiators", "target client-config: {}"}},
			each:    []action{{"Edit", "target lun set: {} {lun}"}, {"Remove", "target lun remove: {} {lun}"}},
		}},
	},
	{Path: "/shares", Title: "Exports and shares", actions: []action{{"Share a folder", "/task/share"}}, panels: []panel{
		{
			title: "NFS exports", command: "export list", every: seldom, empty: "Nothing is exported. An export lets other machines mount a directory by NFS.",
			actions: []action{{"New export", "export add"}, {"Import", "export import"}},
			each:    []action{{"Edit", "export set: {directory} --to={to}"}, {"Remove", "export remove: {directory} --to={to}"}},
		},
		{
			title: "Exports of Kubernetes volumes", command: "export published list", every: seldom, empty: "No shared volume is attached to a Kubernetes node.",
			each: []action{{"Remove", "export published remove: {directory} --node={node}"}},
		},
		{
			title: "SMB shares", command: "share list", every: seldom, empty: "Nothing is shared. A share serves a directory to Windows and Macs.",
			actions: []action{{"New share", "share add"}, {"Import", "share import"}}, each: []action{{"Edit", "share set: {name}"}, {"Remove", "share remove: {name}"}},
		},
		{title: "SMB server", command: "smb status", every: seldom, actions: []action{{"Enable or edit", "smb enable"}, {"Disable", "smb disable"}}},
		{
			title: "SMB users", command: "smb user list", every: seldom, empty: "No SMB user yet. Domain users do not need to be added here.",
			actions: []action{{"New user", "smb user add"}}, each: []action{{"Edit", "smb user set: {name}"}, {"Remove", "smb user remove: {name}"}},
		},
		{
			title: "SMB privileges", command: "smb privilege list", every: seldom, empty: "No user or group has Windows privileges. Tools such as robocopy need them to copy owners and audit lists.",
			actions: []action{{"Grant", "smb privilege grant"}}, each: []action{{"Grant", "smb privilege grant: {name}"}, {"Revoke", "smb privilege revoke: {name}"}},
		},
		{
			title: "Kerberos principals", command: "export principal list", every: seldom, empty: "No principal is mapped to a user ID. Only NFS with Kerberos uses such mappings.",
			actions: []action{{"New mapping", "export principal add"}, {"Set the keytab", "export keytab set"}},
			each:    []action{{"Edit", "export principal set: {principal}"}, {"Remove", "export principal remove: {principal}"}},
		},
	}},
	{Path: "/buckets", Title: "S3 buckets", charts: []string{"s3"}, actions: []action{{"Create a bucket with a key", "/task/bucket"}, {"New bucket", "bucket create"}, {"Restore buckets", "bucket restore"}, {"New S3 key", "key create: --s3=true"}}, panels: []panel{
		{title: "Buckets", command: "bucket list", every: seldom, empty: "No bucket yet. A bucket serves a directory to S3 clients.", each: []action{{"Edit", "bucket set: {bucket}"}}},
		{title: "Object lock", command: "bucket retention status", every: seldom, actions: []action{{"Edit", "bucket retention set"}}},
		{title: "Proxies", command: "bucket proxy status", every: seldom, actions: []action{{"Edit", "bucket proxy set"}}},
	}},
	{
		Path: "/bucket", Title: "Bucket", under: "/buckets",
		actions: []action{{"New S3 key", "key create: --s3=true --data-only=true --bucket={}"}, {"Edit", "bucket set: {}"}, {"Remove", "bucket remove: {}"}},
		panels:  []panel{{title: "Settings, keys and endpoints", command: "bucket info: {}", every: seldom}},
	},
	{Path: "/addresses", Title: "Addresses", actions: []action{{"New address", "address add"}, {"Import", "address import"}}, panels: []panel{
		{
			title: "Floating addresses", command: "address list", every: often, empty: "No floating address yet. A floating address (virtual IP) moves to another gateway when its gateway fails.",
			each: []action{{"Move", "address move: {address}"}, {"Edit", "address set: {address}"}, {"Remove", "address remove: {address}"}},
		},
		{
			title: "DNS names", command: "dns list", every: seldom, empty: "No DNS name yet. Gateways can answer DNS queries for a name with their floating addresses.",
			actions: []action{{"New name", "dns add"}}, each: []action{{"Edit", "dns set: {name}"}, {"Remove", "dns remove: {name}"}},
		},
	}},
	{Path: "/clients", Title: "Clients", panels: []panel{
		{title: "Activity", make: (*pageView).listClients, empty: "No client has read or written for ten minutes."},
		{title: "Mounts and programs", make: (*pageView).listSessions, empty: "Nothing is mounted, and no program is connected."},
		{title: "iSCSI sessions", command: "target session list", every: seldom, empty: "No initiator is logged in.", each: []action{{"Close", "target session close: {target} {session}"}}},
		{title: "NFS clients", command: "export clients", every: seldom, empty: "No NFS client is connected.", each: []action{{"Evict", "export evict: {id}"}}},
	}},
	{Path: "/locks", Title: "Locks", panels: []panel{
		{title: "Holders and waiters", command: "lock list", every: seldom, empty: "No client holds or waits for a lock."},
	}},

	{Heading: "Settings", Path: "/alerts", Title: "Alerts", actions: []action{{"Add mail", "alert add mail"}}, panels: []panel{{
		title: "Receivers, alerts and silences", command: "alert list", every: often,
		actions: []action{{"Add a webhook", "alert add webhook"}, {"Add a heartbeat", "alert add heartbeat"}, {"Add a program", "alert add program"}, {"Silence", "alert silence"}, {"Edit the settings", "alert set"}},
		each: []action{
			{"Test", "alert test: {receiver}"}, {"Edit", "alert edit: {receiver}"}, {"Remove", "alert remove: {receiver}"},
			{"Edit", "alert silence: {silenced}"}, {"End", "alert unsilence: {silenced}"},
		},
	}}},
	{Path: "/access", Title: "Access", actions: []action{{"New user", "console user add"}}, panels: []panel{
		{
			title: "Console users", command: "console user list", every: often, empty: "No console user yet. You can sign in only with a link from `ashlar console login`.",
			actions: []action{{"Make the console read-only", "console read-only: on"}},
			each:    []action{{"Edit", "console user set: {user}"}, {"Remove", "console user remove: {user}"}},
		},
		{title: "Signed in", command: "console status", every: often, each: []action{{"Sign out", "console logout: {name}"}}},
		{title: "Keys", command: "key list", every: seldom, actions: []action{{"New key", "key create"}}, each: []action{{"Edit", "key set: {editable}"}, {"Revoke", "key revoke: {id}"}}},
		{title: "Authentication and encryption", command: "trust status", every: seldom, actions: []action{{"Edit", "trust encrypt"}, {"Retire the secret", "trust retire-secret"}}},
	}},
	{Path: "/commands", Title: "All commands", template: "commands", body: (*pageView).families},
}
