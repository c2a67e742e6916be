/* restore_stage_fuzz.c: any JSON as the records of a standby and of a demotion. What is read from it is stored, and read again the same. */
#include "base/fuzz.h"
#include "control/restore/restore_stage.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct js *value = js_load((const char *)data, len_bytes), *stored[2][3];
	for (size_t round = 0; round < 2; round++) {
		struct standby_status standby = {};
		struct demotion_status demotion = {};
		struct promotion promotion = {};
		standby_status_decode(round ? stored[0][0] : value, &standby);
		demotion_status_decode(round ? stored[0][1] : value, &demotion);
		shape_decode(promotion_shape, round ? stored[0][2] : value, &promotion);
		assert(standby.stage <= STAGE_SERVING);
		stored[round][0] = standby_status_encode(&standby, nullptr);
		stored[round][1] = demotion_status_encode(&demotion);
		stored[round][2] = shape_encode(promotion_shape, &promotion, nullptr);
	}
	for (size_t i = 0; i < 3; i++) {
		assert(js_equal(stored[0][i], stored[1][i]));
		js_free(stored[0][i]);
		js_free(stored[1][i]);
	}
	js_free(value);
	return 0;
}
