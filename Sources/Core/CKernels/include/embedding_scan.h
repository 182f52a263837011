// Compares an embedding with many others.
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { SFMEDIR_EMBEDDING_VALUES = 768 };

// products[r] = sum over i of rows[r][i] * query[i]. rows is [count][SFMEDIR_EMBEDDING_VALUES].
void sfmedir_embedding_products(const int8_t *rows, size_t count, const int8_t *query,
                                int32_t *products);
