// The part of OpenBLAS that the networks use: the standard CBLAS interface. Each product runs on
// its caller's thread.
#pragma once

#include <cblas.h>

// Computes all eigenvalues, ascending, and eigenvectors of a x = lambda b x, with x^T b x = 1. a is
// symmetric and b positive definite, both with size x size values. a is replaced by the
// eigenvectors, one after the other; b is overwritten. Returns LAPACK's info: 0 for success, and a
// negative number also if memory is missing.
int sfmedir_symmetric_eigenvectors(int size, double *a, double *b, double *eigenvalues);

// Solves a x = b for `count` vectors b, one after the other, and replaces them by the solutions. a
// has size x size values, of which the lower triangle counts; it is overwritten. Returns LAPACK's
// info: 0 for success, and more if a is not positive definite.
int sfmedir_solve_positive(int size, int count, double *a, double *b);
