// libarchive, which writes ZIP files.
#include <archive.h>
#include <archive_entry.h>
