// Added to Debian 12's fsutil, which was generated before its BuildKit came to need this method.
package types

func (stat *Stat) MarshalToSizedBuffer(buffer []byte) (int, error) {
	return stat.MarshalTo(buffer[len(buffer)-stat.Size():])
}
