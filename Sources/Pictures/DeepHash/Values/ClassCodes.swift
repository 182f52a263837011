/// The codewords that represent classes: the hash codes that training uses as targets.
public enum ClassCodes {
  /// Returns how many codewords (hash codes that training can assign to classes as targets) exist
  /// for a code length of 8, 16, 32 or 64 bits.
  public static func codewordCount(bits: Int) -> Int { bits == 16 ? 256 : 2 * bits }

  /// Returns a codeword, the hash code that training uses as the target of one class, as +1 or -1
  /// for each of its bits. `number` must be in `0..<codewordCount(bits: bits)`.
  ///
  /// For 16 bits the words are the Nordstrom-Robinson code: 256 words with Hamming distance 6. Its
  /// first 32 words are the first-order Reed-Muller code with distance 8. For other lengths they
  /// are the first-order Reed-Muller code: `2 * bits` words with distance `bits / 2`.
  public static func codeword(_ number: Int, bits: Int) -> [Float] {
    precondition(
      (0..<codewordCount(bits: bits)).contains(number), "codeword \(number) of \(bits) bits")
    let row = bits == 16 ? number % 32 : number
    let leader: UInt64 = bits == 16 ? cosetLeaders[number / 32] : 0
    return (0..<bits).map { bit in
      let linear = ((row >> 1) & bit).nonzeroBitCount & 1 ^ (row & 1)
      return (leader >> UInt64(bit) & 1 == 1) != (linear == 1) ? 1 : -1
    }
  }

  /// The cosets of the Nordstrom-Robinson code. Each has 32 words.
  private static let cosetLeaders: [UInt64] = [
    0x0000, 0x6AC0, 0xC6A0, 0x24E8, 0x7228, 0xB848, 0x1E88, 0x5C60,
  ]
}
