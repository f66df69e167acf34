# ccache with its cache on the mounts, used from both at the same time.
# not compared: cache
for i in $(seq 12); do
	printf '#include <stdio.h>\nint f%d(void) { return printf("%%d", %d); }\n' "$i" "$i" > "$i.c"
done
export CCACHE_NOHASHDIR=1 CCACHE_COMPILERCHECK=content
compile() { # NAME DIRECTORY
	mkdir "$2/$1"
	for i in $(seq 12); do
		(cd "$2" && CCACHE_DIR=$2/cache ccache cc -O1 -c "$i.c" -o "$1/$i.o")
	done
}
both compile
misses() { CCACHE_DIR=$PWD/cache ccache --print-stats | awk '$1 == "cache_miss" { print $2 }'; }
misses > "$LOCAL/misses"
compile again "$PWD"
compile there "$OTHER"
misses | diff "$LOCAL/misses" - && echo 'all of it was in the cache'
diff -r one two && diff -r one again && diff -r one there && echo 'the same objects'
export CCACHE_DIR=$PWD/cache
ccache --print-stats | grep -E 'internal_error|missing_cache_file|bad_'
ccache --cleanup
ccache --clear > /dev/null
