#include "openblas_wrapper.h"

#include <stdlib.h>

// LAPACK comes with OpenBLAS, but its C header is in another package.
void dsygvd_(
    const int *type, const char *job, const char *triangle, const int *size, double *a,
    const int *a_stride, double *b, const int *b_stride, double *eigenvalues, double *work,
    const int *work_count, int *integers, const int *integer_count, int *info);

void dposv_(
    const char *triangle, const int *size, const int *count, double *a, const int *a_stride,
    double *b, const int *b_stride, int *info);

int sfmedir_solve_positive(int size, int count, double *a, double *b) {
  int info;
  // The lower triangle by rows is LAPACK's upper triangle by columns.
  dposv_("U", &size, &count, a, &size, b, &size, &info);
  return info;
}

// OpenBLAS calls it before a fork. Its build without threads does not have it.
__attribute__((weak)) int blas_thread_shutdown_(void);

// Pictures are processed in parallel, so each product stays on its caller's thread. OpenBLAS has
// already started a thread for each processor, which would spin for longer than most commands run.
__attribute__((constructor)) static void use_one_thread(void) {
  openblas_set_num_threads(1);
  if (blas_thread_shutdown_) blas_thread_shutdown_();
}

int sfmedir_symmetric_eigenvectors(int size, double *a, double *b, double *eigenvalues) {
  const int type = 1, work_count = 1 + 6 * size + 2 * size * size, integer_count = 3 + 5 * size;
  double *work = malloc(sizeof *work * (size_t)work_count);
  int *integers = malloc(sizeof *integers * (size_t)integer_count), info = -100;
  if (work && integers)
    dsygvd_(
        &type, "V", "U", &size, a, &size, b, &size, eigenvalues, work, &work_count, integers,
        &integer_count, &info);
  free(work);
  free(integers);
  return info;
}
