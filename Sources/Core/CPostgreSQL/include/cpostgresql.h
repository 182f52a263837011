// libpq, the client of PostgreSQL.
#include <postgresql/libpq-fe.h>
