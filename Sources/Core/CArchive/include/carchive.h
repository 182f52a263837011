// libarchive, which writes ZIP files in the web server, and unpacks archives and workbooks.
#include <archive.h>
#include <archive_entry.h>
