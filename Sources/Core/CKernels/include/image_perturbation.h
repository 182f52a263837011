// Changes to pictures during training: random views, and small steps that mislead a network.
#pragma once

#include <stddef.h>

// Transforms a plane by an affine map, with bilinear interpolation and black outside: out[y][x] =
// in at (m[0] u + m[1] v + m[2], m[3] u + m[4] v + m[5]), where u and v are x and y relative to the
// centre of the picture. Then computes gain * value, and adds offset if the value is above `floor`,
// so that a black background stays black. Limits the result to 0...1.
void sfmedir_affine_view(const float *restrict in, float *restrict out, size_t height, size_t width,
                         const float m[6], float gain, float offset, float floor);

// Makes one step of projected gradient descent or ascent (Madry et al., 2018), with sign(0) = 0:
//
// adversarial = clip(clean + clip(adversarial + step * sign(gradient) - clean, +-radius), 0, 1)
void sfmedir_projected_step(const float *restrict clean, const float *restrict gradient, float step,
                            float radius, float *restrict adversarial, size_t count);
