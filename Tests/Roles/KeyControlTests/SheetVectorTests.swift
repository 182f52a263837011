import Base
import TestScheduling
import Testing

@testable import KeyControl

@Suite(.calls) struct SheetVectorTests {
  @Test func theSheetOfTheFormatPageGivesItsRootKey() throws {
    let text = """
      1: 0101 437F 0001 46C8
      2: 0203 0405 0607 FE31
      3: 0809 0A0B 0C0D 7126
      4: 0E0F 1011 1213 0C2B
      5: 1415 1617 1819 B180
      6: 1A1B 1C1D 1E1F 4303
      """
    let key = try RecoveryKey(sheets: [("vector", Array(text.utf8))]).rootKey.secret.withBytes {
      $0.hex
    }
    #expect(key == "d1ec00cb1e7337216ebaa6b1b37aebe76cad2804039658d40fc52e0f6fff35b2")
  }
}
