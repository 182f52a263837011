// libarchive, which writes ZIP files in the web server, and unpacks in the reader.
#include <archive.h>
#include <archive_entry.h>
