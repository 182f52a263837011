// zlib for Swift. Its initializers are macros, which Swift cannot call.
#pragma once
#define ZLIB_CONST
#include <zlib.h>

// Both start a raw stream (RFC 1951), and return Z_OK or an error of zlib.
int sfm_inflate_start(z_stream *stream);
int sfm_deflate_start(z_stream *stream);

// Starts to read a gzip file (RFC 1952).
int sfm_gunzip_start(z_stream *stream);
