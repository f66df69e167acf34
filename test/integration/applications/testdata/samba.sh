# A share of Samba on one mount, whose files are looked at through the other.
mkdir share
chmod 777 share
mkdir "$LOCAL"/{state,cache,lock,private,pid,ncalrpc,log}
cat > "$LOCAL/smb.conf" <<-C
	[global]
		interfaces = lo
		bind interfaces only = yes
		smb ports = 445
		disable netbios = yes
		map to guest = bad user
		guest account = nobody
		state directory = $LOCAL/state
		cache directory = $LOCAL/cache
		lock directory = $LOCAL/lock
		private dir = $LOCAL/private
		pid directory = $LOCAL/pid
		ncalrpc dir = $LOCAL/ncalrpc
		log file = $LOCAL/log/smbd
		load printers = no
		ea support = yes
		store dos attributes = yes
	[work]
		path = $PWD/share
		read only = no
		guest ok = yes
C
smbd --foreground --no-process-group --configfile="$LOCAL/smb.conf" < /dev/null &
smb() { smbclient -N -s "$LOCAL/smb.conf" //127.0.0.1/work -c "$1" 2>&1 | grep -vE 'kb/s|KiloBytes|blocks (of size|available)' || true; }
until smbclient -N -s "$LOCAL/smb.conf" //127.0.0.1/work -c exit > /dev/null 2>&1; do :; done

smb "prompt off; recurse on; lcd $FILES; mput *"
diff -r "$OTHER/share" "$FILES" && echo 'all of it has come'
mkdir "$LOCAL/back"
smb "prompt off; recurse on; lcd $LOCAL/back; mget *"
diff -r "$LOCAL/back" "$FILES" && echo 'and come back'
smb 'rename a called; cd called; ls 1; del 2; ls 2; mkdir new; rmdir new; rmdir ../b' | sed 's/  [A-Z][a-z][a-z] [A-Z].*//'
smb 'setmode called/1 +rh; allinfo called/1' | grep -E '^attributes'
echo seen > "$OTHER/share/late"
smb "get late -"
smb "setmode called/1 -rh; deltree called"
ls "$OTHER/share"
kill %1
wait %1 || true
rm -r share
