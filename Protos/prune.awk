# Filters a C file or a header that protoc-c has written; see generate.sh.
#
# It drops the functions that nothing calls: Swift packs all messages through their descriptors,
# and has its own RPC. It also removes the differences between protobuf-c 1.4 and 1.5, so that both
# generate the committed files.

# Prints the members of a union in a fixed order. The largest is first, because the initializer
# {0} clears only the first member.
function print_members(    i, j, least) {
  for (i = 0; i < count; i++) {
    least = i
    for (j = i + 1; j < count; j++) if (members[j] < members[least]) least = j
    print substr(members[least], 2)
    members[least] = members[i]
  }
}

# Parts that end before a line.
/^\/\* --- per-message closures/ { in_services = 1 }
/^\/\* --- descriptors/ { in_services = 0 }
in_services { next }

# Parts that end with a line that matches `last`.
/^#if PROTOBUF_C_VERSION_NUMBER/ { last = "^#endif" }
/^size_t .*__(get_packed_size|pack|pack_to_buffer)$/ || /^void .*__free_unpacked$/ ||
/^[A-Z][A-Za-z0-9_]* \*$/ || /^void .*\(.*Service \*service,$/ {
  last = FILENAME ~ /\.h$/ ? "\\);$" : "^}"
}
last != "" {
  if ($0 ~ last) last = ""
  next
}

in_union && /^  };$/ { print_members(); in_union = 0 }
in_union {
  if (/^    [A-Za-z]/) members[count++] = (/BinaryData/ ? "a" : /\*|64_t|double/ ? "b" : "c") $0
  next
}
/^  union \{$/ { in_union = 1; count = 0 }

{
  sub(/0 \| PROTOBUF_C_FIELD_FLAG/, "PROTOBUF_C_FIELD_FLAG")
  gsub(/\{ \{0\} \}/, "{0}")
  print
}
