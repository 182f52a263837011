import Glibc

/// libFuzzer's entry point (`make check WHAT=fuzz`). If a check fails, the process ends and
/// libFuzzer stores the input.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  if let problem = program.run(Array(UnsafeBufferPointer(start: bytes, count: count))) {
    fatalError(problem)
  }
  return 0
}

/// Only libFuzzer's single thread uses it.
nonisolated(unsafe) private let program = FuzzProgram()
