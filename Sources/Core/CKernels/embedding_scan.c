#include "embedding_scan.h"

#include "function_clones.h"

enum { VALUES = SFMEDIR_EMBEDDING_VALUES, LINE = 64, ROWS_AHEAD = 12 };

SFMEDIR_VECTOR_CLONES
void sfmedir_embedding_products(const int8_t *rows, size_t count, const int8_t *query,
                                int32_t *products) {
  // With 16 bits, one instruction multiplies pairs and adds them (pmaddwd).
  int16_t wide[VALUES];
  for (size_t i = 0; i < VALUES; i++) wide[i] = query[i];
  for (size_t r = 0; r < count; r++, rows += VALUES) {
    // The scan waits for memory, and the processor does not prefetch across pages.
    if (r + ROWS_AHEAD < count)
      for (size_t i = 0; i < VALUES; i += LINE)
        __builtin_prefetch(rows + ROWS_AHEAD * VALUES + i, 0, 1);
    int32_t sum = 0;
#pragma clang loop vectorize_width(32) interleave_count(2)
    for (size_t i = 0; i < VALUES; i++) sum += wide[i] * (int16_t)rows[i];
    products[r] = sum;
  }
}
