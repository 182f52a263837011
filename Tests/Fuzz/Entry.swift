import Base
import Glibc

/// Selects the target that FUZZ names (`make check WHAT=fuzz`), and writes its seeds into the
/// folder FUZZ_SEEDS.
@_cdecl("LLVMFuzzerInitialize")
public func prepareFuzzing(_: UnsafeRawPointer?, _: UnsafeRawPointer?) -> CInt {
  do {
    let seeds = try select(getenv("FUZZ").map { String(cString: $0) } ?? "")
    guard let folder = getenv("FUZZ_SEEDS").map({ String(cString: $0) }) else { return 0 }
    for (index, seed) in seeds.enumerated() {
      try Runtime.disk.write(seed, to: "\(folder)/seed-\(index)")
    }
  } catch { fatalError("cannot write the seeds: \(error)") }
  return 0
}

/// If a check fails, the process ends and libFuzzer stores the input.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ bytes: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
  _ = target(Array(UnsafeBufferPointer(start: bytes, count: count)))
  return 0
}

/// Only libFuzzer's single thread uses it.
nonisolated(unsafe) private var target: ([UInt8]) -> Bool = { _ in false }

/// Returns the seeds that code makes. Those of the RPC are files in Seeds.
private func select(_ name: String) throws -> [[UInt8]] {
  let seeds: [[UInt8]]
  switch name {
  case "dicom":
    target = DicomFuzz.accepts
    seeds = DicomFuzz.seeds
  case "dicom-network":
    target = NetworkFuzz.accepts
    seeds = NetworkFuzz.seeds
  case "pictures":
    target = PictureFuzz.accepts
    seeds = PictureFuzz.seeds
  case "formats":
    let formats = try FormatFuzz()
    target = formats.accepts
    seeds = formats.seeds
  case "rpc":
    let program = FuzzProgram()
    target = { program.run($0).map { fatalError($0) } ?? true }
    seeds = []
  default: fatalError("FUZZ is '\(name)'; set it to a target of 'make check WHAT=fuzz'")
  }
  return seeds
}
