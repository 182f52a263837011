#include "panel_product.h"

#include <string.h>

#include "function_clones.h"

// Six rows of one panel fill twelve of the 16 vector registers of AVX2, and six rows of four panels
// fill 24 of the 32 of AVX-512. Weights and one input use the others.
enum { COLUMNS = SFMEDIR_PANEL_COLUMNS, ROWS = 6, WIDE = 4 };
// The inputs of one block stay in the first-level cache, or with wide tiles in the second.
enum { BLOCK_FLOATS = 1 << 14, WIDE_BLOCK_FLOATS = 1 << 17 };

typedef float lanes __attribute__((vector_size(COLUMNS * sizeof(float)), aligned(sizeof(float))));
#define AT(pointer) (*(const lanes *)(pointer))

void sfmedir_make_panels_of_columns(const float *matrix, float *restrict panels, size_t inner,
                                    size_t columns) {
  for (size_t c = 0; c < columns; c += COLUMNS, panels += inner * COLUMNS) {
    const size_t count = columns - c < COLUMNS ? columns - c : COLUMNS;
    if (count < COLUMNS) memset(panels, 0, inner * COLUMNS * sizeof(float));
    const float *from = matrix + c * inner;
    for (size_t i = 0; i < inner; i++)
      for (size_t lane = 0; lane < count; lane++)
        panels[i * COLUMNS + lane] = from[lane * inner + i];
  }
}

void sfmedir_make_panels_of_rows(const float *matrix, float *restrict panels, size_t inner,
                                 size_t columns) {
  for (size_t c = 0; c < columns; c += COLUMNS, panels += inner * COLUMNS) {
    const size_t count = columns - c < COLUMNS ? columns - c : COLUMNS;
    if (count < COLUMNS) memset(panels, 0, inner * COLUMNS * sizeof(float));
    for (size_t i = 0; i < inner; i++)
      memcpy(panels + i * COLUMNS, matrix + i * columns + c, count * sizeof(float));
  }
}

// The arguments of a product.
struct product {
  const float *in, *panels;
  float *out;
  size_t inner, columns;
  int adds;
};

#define INLINE static inline __attribute__((always_inline))

// `rows` and `panels` are constants wherever this function is inlined, so that its loops are
// unrolled and the sums stay in registers. Each sum has the same order for any size of tile.
INLINE void tile(const struct product p, size_t row, size_t column, const size_t rows,
                 const size_t panels) {
  const float *in = p.in + row * p.inner, *panel = p.panels + column * p.inner;
  lanes sums[ROWS][WIDE] = {0};
  for (size_t i = 0; i < p.inner; i++) {
#pragma clang loop unroll(full)
    for (size_t w = 0; w < panels; w++) {
      const float *weights = panel + (w * p.inner + i) * COLUMNS;
#pragma clang loop unroll(full)
      for (size_t r = 0; r < rows; r++) sums[r][w] += in[r * p.inner + i] * AT(weights);
    }
  }
  const size_t count = p.columns - column;
#pragma clang loop unroll(full)
  for (size_t r = 0; r < rows; r++)
#pragma clang loop unroll(full)
    for (size_t w = 0; w < panels; w++) {
      float *at = p.out + (row + r) * p.columns + column + w * COLUMNS;
      if (panels > 1 || count >= COLUMNS) {
        *(lanes *)at = p.adds ? AT(at) + sums[r][w] : sums[r][w];
        continue;
      }
      float values[COLUMNS];
      *(lanes *)values = sums[r][w];
      for (size_t c = 0; c < count; c++) at[c] = p.adds ? at[c] + values[c] : values[c];
    }
}

INLINE void tiles(const struct product p, size_t row, size_t end, size_t column,
                  const size_t panels) {
  for (; row + ROWS <= end; row += ROWS) tile(p, row, column, ROWS, panels);
  const size_t rest = end - row;
  if (rest == 5) tile(p, row, column, 5, panels);
  if (rest == 4) tile(p, row, column, 4, panels);
  if (rest == 3) tile(p, row, column, 3, panels);
  if (rest == 2) tile(p, row, column, 2, panels);
  if (rest == 1) tile(p, row, column, 1, panels);
}

INLINE void blocks(const struct product p, size_t rows, size_t block_floats, const size_t panels) {
  const size_t fitting = block_floats / p.inner / ROWS * ROWS;
  const size_t block = fitting < 4 * ROWS ? 4 * ROWS : fitting;
  for (size_t first = 0; first < rows; first += block) {
    const size_t end = rows - first < block ? rows : first + block;
    size_t c = 0;
    for (; panels > 1 && c + panels * COLUMNS <= p.columns; c += panels * COLUMNS)
      tiles(p, first, end, c, panels);
    for (; c < p.columns; c += COLUMNS) tiles(p, first, end, c, 1);
  }
}

SFMEDIR_CLONES("default", "arch=x86-64-v3")
void sfmedir_narrow_panel_product(const struct product *p, size_t rows) {
  blocks(*p, rows, BLOCK_FLOATS, 1);
}

#ifdef __x86_64__
__attribute__((target("avx512f,fma"))) static void wide_product(const struct product *p,
                                                                size_t rows) {
  blocks(*p, rows, WIDE_BLOCK_FLOATS, WIDE);
}
#endif

void sfmedir_panel_product(const float *in, const float *panels, float *restrict out, size_t rows,
                           size_t inner, size_t columns, int adds) {
  const struct product p = {in, panels, out, inner, columns, adds};
#ifdef __x86_64__
  if (__builtin_cpu_supports("avx512f")) return wide_product(&p, rows);
#endif
  sfmedir_narrow_panel_product(&p, rows);
}
