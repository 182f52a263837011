import Glibc

/// Replaces the C library's function, so that fuzzing continues after a known crash.
///
/// OpenJPEG 2.5.0 asserts that the bytes of an HTJ2K block are valid. No check of headers finds
/// such a block, and in the product only a confined reader ends. Here the assertion becomes a C++
/// exception, which CDicom catches. All other assertions are findings.
@_cdecl("__assert_fail")
public func assertionFailed(
  _ condition: UnsafePointer<CChar>, _ file: UnsafePointer<CChar>, _ line: CUnsignedInt,
  _ function: UnsafePointer<CChar>
) {
  if strcmp(function, "mel_init") == 0, let symbol = dlsym(nil, "_ZSt17__throw_bad_allocv") {
    unsafeBitCast(symbol, to: (@convention(c) () -> Void).self)()
  }
  fatalError("\(String(cString: file)):\(line): assertion failed: \(String(cString: condition))")
}
