// Expat, which parses the XML of S3 and of workbooks.
#include <expat.h>
