# Usage: uefi.sh VOLUME FILE TEMPLATE BYTES COMMAND...
# Loads FILE from VOLUME and runs COMMAND. Stores the first BYTES of FILE within a second of a change, and at the end.
volume=$1 file=$2 template=$3 bytes=$4
shift 4

# The start of qemu-img's message has the volume's token.
copy() {
    error=$(qemu-img convert -f raw -O raw -S 0 "$@" 2>&1) && return
    echo "stead: cannot copy the UEFI variables:${error##*/socket}"
    return 1
}

# The second comparison rejects a copy that the firmware changed meanwhile.
save() {
    cmp -s -n "$bytes" "$file" "$file.saved" && return
    head -c "$bytes" "$file" >"$file.new" && cmp -s -n "$bytes" "$file" "$file.new" &&
        copy -n "$file.new" "$volume" && mv "$file.new" "$file.saved"
}

copy "$volume" "$file.saved" && cp "$file.saved" "$file" && truncate -r "$template" "$file" || exit 1
{
    until [ -e "$file.final" ] && save; do
        sleep 1
        save
    done
} &
"$@" &
guest=$!
trap 'kill $guest' TERM
wait $guest
code=$?
: >"$file.final"
wait
exit $code
