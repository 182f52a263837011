import ArgumentParser
import TestScheduling
import Testing

@testable import CommandLineTool

@Suite(.computes) struct QuotaTests {
  @Test func aSizeWithAUnitMayHaveAFraction() throws {
    #expect(try ByteCountArgument("1.5MiB").bytes == 1_572_864)
    #expect(try ByteCountArgument("0.0001KiB").bytes == 1)
    #expect(try ByteCountArgument("4096").bytes == 4096)
    #expect(try ByteCountArgument("0").bytes == 0)
  }

  @Test(arguments: ["", "MiB", "1.5", "1.MiB", "1.2.3MiB", "1,5MiB", "5MB", "8192PiB"])
  func anInvalidSizeIsRefused(text: String) {
    #expect(throws: ValidationError.self) { try ByteCountArgument(text) }
  }

  @Test func aLimitOfFilesNeedsASiteButNoSize() throws {
    let command = try QuotaCommand.parse(["main", "--files", "5"])
    #expect(command.size == nil && command.files == 5)
    #expect(throws: (any Error).self) { try QuotaCommand.parse(["--files", "5"]) }
    #expect(throws: (any Error).self) { try QuotaCommand.parse(["main"]) }
  }
}
